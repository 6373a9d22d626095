// The tabs that work on one container: its log and a terminal.
import type { ComponentChildren } from "preact";
import { useRef, useState } from "preact/hooks";
import { type Params, pathWith } from "../../api/client";
import { entries, items, text } from "../../api/fields";
import { usePoll } from "../../api/poll";
import type { APIObject } from "../../api/types";
import { Link, setParams, useLocation } from "../../router";
import { Checkbox, Select } from "../../ui/controls";
import { LogView } from "../../ui/LogView";
import { lazy, Notice, Waiting } from "../../ui/states";
import type { Shown } from "./shown";

const Terminal = lazy(async () => (await import("../../widgets/Terminal")).Terminal);

interface ChooserProps {
  shown: Shown;
  controls?: ComponentChildren;
  /** The run changes when the container starts, so that a log can follow it. */
  children(container: Params, run: string): ComponentChildren;
}

function Chooser(props: ChooserProps) {
  const { kind, target, map } = props.shown;
  const wanted = useLocation().param("pod");
  const pods = kind.id === "pods" ? [target.name] : (map.data?.nodes ?? []).filter((node) => node.kind === "pods").map((node) => node.name);
  // The map's order changes with the pods' health, which must not move the user to another pod.
  const chosen = useRef("");
  chosen.current = [wanted, chosen.current].find((name) => pods.includes(name)) ?? pods[0] ?? "";
  return chosen.current ? (
    <ContainerChooser {...props} pods={pods} pod={chosen.current} />
  ) : (
    <Notice icon="box" title="There are no pods" />
  );
}

function ContainerChooser({ shown, controls, children, pods, pod }: ChooserProps & { pods: string[]; pod: string }) {
  const { namespace } = shown.target;
  const wanted = useLocation().param("container");
  const { data, error } = usePoll<APIObject>("object", { kind: "pods", namespace, name: pod }, 3);
  const names = ["containers", "initContainers", "ephemeralContainers"]
    .flatMap((list) => items(data, `spec.${list}`))
    .map((c) => text(c, "name"));
  const preferred = data?.metadata.annotations?.["kubectl.kubernetes.io/default-container"] ?? "";
  const container = [wanted, preferred].find((name) => names.includes(name)) ?? names[0];
  const status = [...items(data, "status.containerStatuses"), ...items(data, "status.initContainerStatuses")].find(
    (c) => text(c, "name") === container,
  );
  const run = text(status, "containerID") || entries(status, "state")[0]?.[0] || "";
  return (
    <>
      <div class="toolbar">
        {shown.kind.id !== "pods" && <Select label="Pod" value={pod} options={pods} onChange={(name) => setParams({ pod: name })} />}
        {container && <Select label="Container" value={container} options={names} onChange={(name) => setParams({ container: name })} />}
        {controls}
      </div>
      <div class="card grow">{container ? children({ namespace, pod, container }, run) : <Waiting error={error} />}</div>
    </>
  );
}

export function ContainerLogs(shown: Shown) {
  const previous = useLocation().param("previous");
  const { kind, target, map } = shown;
  const search = pathWith("/logs", {
    ns: target.namespace,
    ...(kind.id === "pods" ? { pod: target.name } : { selector: map.data?.selector }),
  });
  const controls = (
    <>
      <Checkbox label="Previous run" checked={previous !== ""} onChange={(on) => setParams({ previous: on ? "true" : "" })} />
      <span class="grow" />
      <Link to={search}>{kind.id === "pods" ? "Search this pod's logs" : "Search the logs of all its pods"}</Link>
    </>
  );
  return (
    <Chooser shown={shown} controls={controls}>
      {(container, run) => <LogView key={run} path={pathWith("log", { ...container, previous })} />}
    </Chooser>
  );
}

export function ContainerTerminal(shown: Shown) {
  return (
    <Chooser shown={shown}>
      {(container) => {
        const path = pathWith("shell", container);
        return <Shell key={path} path={path} />;
      }}
    </Chooser>
  );
}

/** A shell starts on a click, never by following a link. */
function Shell({ path }: { path: string }) {
  const [attempt, setAttempt] = useState(0);
  const [ended, setEnded] = useState<string>();
  const open = (
    <button
      type="button"
      class="primary"
      onClick={() => {
        setEnded(undefined);
        setAttempt(attempt + 1);
      }}
    >
      Open a shell
    </button>
  );
  if (attempt === 0) {
    return (
      <Notice icon="terminal" title="Run commands in this container">
        <p>The image must have /bin/sh.</p>
        {open}
      </Notice>
    );
  }
  return (
    <>
      <Terminal
        key={attempt}
        path={path}
        onEnd={(failure) => setEnded(failure ? `The shell has ended: ${failure.message}` : "The shell has exited.")}
      />
      <div class="card-foot toolbar" role="status">
        <span class="grow">{ended ?? "Shift+Tab leaves the terminal."}</span>
        {ended && open}
      </div>
    </>
  );
}
