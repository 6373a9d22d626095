# Series from masters and nodes are selected with namespace="", because an application's series
# always have a namespace. It can therefore neither raise nor silence one of those alerts.
groups:
- name: store
  rules:
  - alert: MasterDown
    expr: max by (master) (up{job="apiserver", namespace=""}) == 0
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: Master {{ $labels.master }} does not respond.
  - alert: StoreQuorumLost
    expr: |
      count(max by (master) (up{job="apiserver", namespace=""}) == 0) >= count(max by (master) (up{job="apiserver", namespace=""})) / 2
      or max(etcd_server_has_leader{namespace=""}) == 0
    for: 30s
    labels: {severity: critical}
    annotations:
      summary: The store has no quorum, so nothing in the cluster can be changed.
  - alert: StoreLeaderChangesOften
    expr: max(increase(etcd_server_leader_changes_seen_total{namespace=""}[15m])) > 5
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The store's leader changed {{ $value | printf "%.0f" }} times in 15 minutes. Check the masters' disks and network.
  - alert: StoreAlarm
    expr: max by (alarm_type) (etcd_debugging_server_alarms{namespace=""}) == 1
    labels: {severity: critical}
    annotations:
      summary: The store has raised the alarm {{ $labels.alarm_type }}.
  - alert: DiskFull
    expr: max by (master, node, mountpoint) (xebec_disk_full{namespace=""}) == 1
    labels: {severity: critical}
    annotations:
      summary: The disk {{ $labels.mountpoint }} of {{ $labels.master }}{{ $labels.node }} is full. xebec status shows what fills it.
  - alert: StoreNearQuota
    expr: max by (master) (etcd_mvcc_db_total_size_in_bytes{namespace=""} / (etcd_server_quota_backend_bytes{namespace=""} > 0)) > 0.8
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The store on {{ $labels.master }} uses {{ $value | humanizePercentage }} of its quota.
  - alert: StoreDiskSlow
    expr: histogram_quantile(0.99, sum by (master, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{namespace=""}[5m]))) > 0.5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The disk of {{ $labels.master }} takes {{ $value | humanizeDuration }} for one sync in a hundred.
  - alert: StoreDiskStalled
    expr: max by (master) (xebec_store_disk_stalled{namespace=""}) == 1
    for: 15s
    labels: {severity: critical}
    annotations:
      summary: The disk of {{ $labels.master }} is stalled, or much slower than those of the other masters.
  - alert: BackupLagging
    expr: max(xebec_backup_lag_seconds{namespace=""}) > 300
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: The backup lacks the writes of the last {{ $value | humanizeDuration }}.
- name: hosts
  rules:
  - alert: CertificateExpiresSoon
    expr: min by (master, node, certificate) (xebec_certificate_expiration_timestamp_seconds{namespace=""}) - time() < 14 * 86400
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The certificate {{ $labels.certificate }} of {{ $labels.master }}{{ $labels.node }} expires in {{ $value | humanizeDuration }}.
  - alert: CertificateRenewalFailing
    expr: max by (master, node) (increase(xebec_certificate_renewal_failures_total{namespace=""}[2h])) > 2
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.master }}{{ $labels.node }} cannot renew its certificates.'
  - alert: ComponentUnhealthy
    expr: min by (master, node, component) (xebec_component_healthy{namespace=""}) == 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The component {{ $labels.component }} of {{ $labels.master }}{{ $labels.node }} is failing.
  - alert: NodeNotReady
    expr: max by (node) (kube_node_status_condition{namespace="", condition="Ready", status="true"}) == 0
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: Node {{ $labels.node }} is not ready.
  - alert: NodeDiskPressure
    expr: max by (node) (kube_node_status_condition{namespace="", condition="DiskPressure", status="true"}) == 1
    labels: {severity: warning}
    annotations:
      summary: The disk of node {{ $labels.node }} is nearly full, so pods are evicted.
  - alert: NodeMemoryPressure
    expr: max by (node) (kube_node_status_condition{namespace="", condition="MemoryPressure", status="true"}) == 1
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: Node {{ $labels.node }} is short of memory, so pods are evicted.
# These rules are a group of their own, since applications decide how many results they have.
- name: workloads
  rules:
  - alert: PodCrashLooping
    expr: |
      topk(500, max by (namespace, pod, container) (
        max_over_time(kube_pod_container_status_waiting_reason{job="kube-state-metrics", reason="CrashLoopBackOff"}[5m])
        and on (namespace, pod, container) kube_pod_container_status_ready{job="kube-state-metrics"} == 0
        or max_over_time(kube_pod_init_container_status_waiting_reason{job="kube-state-metrics", reason="CrashLoopBackOff"}[5m])
        and on (namespace, pod, container) kube_pod_init_container_status_ready{job="kube-state-metrics"} == 0
      ) unless on (namespace, pod) kube_pod_status_phase{job="kube-state-metrics", phase="Succeeded"} == 1)
    for: 2m
    keep_firing_for: 1m
    labels: {severity: warning}
    annotations:
      summary: Container {{ $labels.container }} of pod {{ $labels.namespace }}/{{ $labels.pod }} keeps crashing.
  - alert: WorkloadDown
    expr: |
      topk(500, topk by (namespace) (50, max by (namespace, deployment, statefulset, daemonset) (
        kube_deployment_spec_replicas{job="kube-state-metrics"} > 0 and kube_deployment_status_replicas_available{job="kube-state-metrics"} == 0
        or kube_statefulset_replicas{job="kube-state-metrics"} > 0 and kube_statefulset_status_replicas_available{job="kube-state-metrics"} == 0
        or kube_daemonset_status_desired_number_scheduled{job="kube-state-metrics"} > 0 and kube_daemonset_status_number_available{job="kube-state-metrics"} == 0
      )))
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: Workload {{ $labels.namespace }}/{{ $labels.deployment }}{{ $labels.statefulset }}{{ $labels.daemonset }} has no available pod. xebec why shows the cause.
  - alert: WorkloadDegraded
    expr: |
      topk(500, topk by (namespace) (50, max by (namespace, deployment, statefulset, daemonset) (
        kube_deployment_spec_replicas{job="kube-state-metrics"} > (kube_deployment_status_replicas_available{job="kube-state-metrics"} > 0)
        and changes(kube_deployment_status_replicas_updated{job="kube-state-metrics"}[5m]) == 0
        or kube_statefulset_replicas{job="kube-state-metrics"} > (kube_statefulset_status_replicas_available{job="kube-state-metrics"} > 0)
        and changes(kube_statefulset_status_replicas_updated{job="kube-state-metrics"}[5m]) == 0
        or kube_daemonset_status_desired_number_scheduled{job="kube-state-metrics"} > (kube_daemonset_status_number_available{job="kube-state-metrics"} > 0)
        and changes(kube_daemonset_status_updated_number_scheduled{job="kube-state-metrics"}[5m]) == 0
      )))
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: Workload {{ $labels.namespace }}/{{ $labels.deployment }}{{ $labels.statefulset }}{{ $labels.daemonset }} lacks some of its {{ $value }} pods.
  - alert: RolloutStuck
    expr: topk(500, topk by (namespace) (50, max by (namespace, deployment) (kube_deployment_status_condition{job="kube-state-metrics", condition="Progressing", status="false"}) == 1))
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: The rollout of Deployment {{ $labels.namespace }}/{{ $labels.deployment }} does not progress.
  # A CronJob keeps its last failed Job, so a later success ends the alert.
  - alert: JobFailed
    expr: |
      topk(500, topk by (namespace) (50, max by (namespace, job_name) (kube_job_failed{job="kube-state-metrics", condition="true"}) == 1
      unless on (namespace, job_name) (
        kube_job_owner{job="kube-state-metrics", owner_kind="CronJob"}
        * on (namespace, job_name) group_left () max by (namespace, job_name) (kube_job_status_start_time{job="kube-state-metrics"})
        < on (namespace, owner_name) group_left ()
        max by (namespace, owner_name) (label_join(kube_cronjob_status_last_successful_time{job="kube-state-metrics"}, "owner_name", "", "cronjob"))
      )))
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: Job {{ $labels.namespace }}/{{ $labels.job_name }} has failed. Deleting it ends this alert.
  - alert: VolumeNearlyFull
    expr: |
      bottomk(500, min by (namespace, persistentvolumeclaim)
      (kubelet_volume_stats_available_bytes{job="kubelet"} / (kubelet_volume_stats_capacity_bytes{job="kubelet"} > 0)) < 0.05)
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The volume of claim {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has {{ $value | humanizePercentage }} free.
- name: monitoring
  rules:
  - alert: KubeletNotScraped
    expr: |
      min by (node) (up{job="kubelet", namespace=""}) == 0
      and on (node) kube_node_status_condition{namespace="", condition="Ready", status="true"} == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The metrics of node {{ $labels.node }} are not being stored.
  - alert: MetricsSettingInvalid
    expr: max(xebec_metrics_invalid_settings{job="xebec-metrics", namespace="kube-system"}) > 0
    labels: {severity: warning}
    annotations:
      summary: 'A setting of the metrics add-on is invalid. See: kubectl -n kube-system describe configmap xebec-metrics'
  - alert: MetricsDeliveryFailing
    expr: max by (endpoint) (xebec_metrics_endpoint_failing{job="xebec-metrics", namespace="kube-system"}) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.endpoint }} does not accept what is sent. See: kubectl -n kube-system describe configmap xebec-metrics'
