apiVersion: apps/v1
kind: StatefulSet
metadata: {name: $NAME}
spec:
  selector: {matchLabels: {app: $NAME}}
  template:
    metadata: {labels: {app: $NAME}}
    spec:
      # PostgreSQL waits for its clients on SIGTERM, so it is killed and has to recover from its log.
      terminationGracePeriodSeconds: 1
      securityContext: {runAsUser: 999, runAsGroup: 999, fsGroup: 999, fsGroupChangePolicy: OnRootMismatch}
      containers:
      - name: postgres
        image: $IMAGE
        command: [/bin/sh, -ec]
        args:
        - |
          if [ ! -d /data/db ]; then
            $BIN/initdb --auth=trust --data-checksums --no-locale --wal-segsize=4 /data/db
            echo host all all all trust >>/data/db/pg_hba.conf
          fi
          exec $BIN/postgres -D /data/db -h '*' -k '' -c jit=off -c max_wal_size=32MB -c min_wal_size=8MB
        ports: [{containerPort: 5432, hostPort: $PORT}]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      storageClassName: local-fixed
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: $SIZE}}
      dataSource: $SOURCE
