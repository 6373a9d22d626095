package controller

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

// withHooks calls snapshot between the commands of the volume's pods. Those for afterwards run at
// least once, also after a failure or a change of the leader.
func (j *backupJob) withHooks(ctx context.Context, snapshot func() error) error {
	j.object.Status.InHooks = true
	err := j.Backups.SetStatus(ctx, j.object)
	if err == nil {
		err = j.runHooks(ctx, volumeapi.BeforeBackup)
	}
	if err == nil {
		err = snapshot()
	}
	if after := j.leaveHooks(context.WithoutCancel(ctx)); j.object.Status.InHooks || err == nil {
		return after // This keeps the backup from failing for good before they have run.
	}
	return err
}

func (j *backupJob) leaveHooks(ctx context.Context) error {
	err := j.runHooks(ctx, volumeapi.AfterBackup)
	if err != nil && !errors.Is(err, transfer.ErrRejected) {
		return err
	}
	j.object.Status.InHooks = false
	return cmp.Or(err, j.Backups.SetStatus(ctx, j.object))
}

func (j *backupJob) runHooks(ctx context.Context, annotation string) error {
	pods, failure := j.podsOf(ctx, j.claim, j.node())
	for _, pod := range pods {
		container, command, err := hookOf(&pod, annotation)
		if len(command) > 0 {
			err = j.drivers.Run(ctx, &pod, container, command)
		}
		if err != nil {
			failure = errors.Join(failure, fmt.Errorf("%s of pod %s: %w", annotation, pod.Name, err))
		}
	}
	return failure
}

// jsonList tells a list from a shell script that starts with the command "[".
var jsonList = regexp.MustCompile(`^\s*\[("|\s+"[^"]*"\s*,)`)

// hookOf returns no command for a container that does not run, since that writes nothing.
func hookOf(pod *corev1.Pod, annotation string) (container string, command []string, _ error) {
	text := pod.Annotations[annotation]
	statuses := slices.Concat(pod.Status.ContainerStatuses, pod.Status.InitContainerStatuses)
	if text == "" {
		return "", nil, nil
	}
	container = cmp.Or(pod.Annotations[volumeapi.BackupContainer], pod.Spec.Containers[0].Name)
	// The name becomes part of a URL, and the node can write both the annotation and the status.
	if !slices.ContainsFunc(slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers), func(c corev1.Container) bool { return c.Name == container }) {
		return "", nil, rejectf("the pod has no container %q: correct %s", container, volumeapi.BackupContainer)
	} else if !slices.ContainsFunc(statuses, func(s corev1.ContainerStatus) bool { return s.Name == container && s.State.Running != nil }) {
		return "", nil, nil
	}
	if err := json.Unmarshal([]byte(text), &command); err != nil && jsonList.MatchString(text) {
		return "", nil, rejectf("give a shell script or a JSON list of strings: %v", err)
	} else if err != nil {
		command = []string{"/bin/sh", "-c", text}
	}
	return container, command, nil
}
