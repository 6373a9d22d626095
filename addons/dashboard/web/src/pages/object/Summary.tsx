import { useState } from "preact/hooks";
import { get, pathWith } from "../../api/client";
import { entries, field, items, text } from "../../api/fields";
import { usePoll, useTask } from "../../api/poll";
import type { Ref, Report } from "../../api/types";
import { Findings } from "../../ui/Findings";
import { Card, Facts, SimpleTable } from "../../ui/layout";
import { Await, ErrorText } from "../../ui/states";
import { Age, Chips } from "../../ui/values";
import { factsOf, pairLines } from "./facts";
import { Relations } from "./Relations";
import type { Shown } from "./shown";

export function Summary({ target, kind, object, map }: Shown) {
  const diagnosis = usePoll<Report>("explain", target, 3);
  const tone = map.data?.nodes[0]?.tone;
  const labels = entries(object, "metadata.labels");
  const values = (path: string) => {
    const pairs = entries(object, path);
    const annotation = path !== "data";
    const show = (key: string, value: string) =>
      kind.id === "secrets" ? <SecretValue target={target} name={key} annotation={annotation} /> : <Value value={value} />;
    return pairs.length === 0 ? null : (
      <Card title={annotation ? "Annotations" : "Data"}>
        <Facts facts={pairs.map(([key, value]) => [key, show(key, value)])} />
      </Card>
    );
  };
  return (
    <>
      <Card title="Diagnosis">
        <Await value={diagnosis}>{(report) => <Findings report={report} notReady={tone === "pending" || tone === "bad"} />}</Await>
      </Card>
      {map.data?.nodes.length !== 1 && (
        <Card title="Map" aside={map.data?.omitted ? `${map.data.omitted} more are not shown` : ""}>
          <Await value={map}>{(data) => <Relations map={data} />}</Await>
        </Card>
      )}
      <div class="columns">
        <Card title="Details">
          <Facts
            facts={[
              ["Created", <Age key="age" time={object.metadata.creationTimestamp} suffix=" ago" />],
              ...factsOf(kind.id, object),
              ["Selector", map.data?.selector],
              ["Labels", labels.length > 0 && <Chips key="labels" pairs={labels} />],
            ]}
          />
        </Card>
        <div class="stack">
          {values("data")}
          <Containers object={object} />
          <Conditions object={object} />
          {values("metadata.annotations")}
        </div>
      </div>
    </>
  );
}

const foldAbove = 200; // characters

function Value({ value }: { value: string }) {
  return value.length > foldAbove ? (
    <details>
      <summary>{value.slice(0, 60)}…</summary>
      <pre>{value}</pre>
    </details>
  ) : (
    <pre>{value}</pre>
  );
}

/** The server sends a Secret's value only when it is asked for, one at a time. */
function SecretValue({ target, name, annotation }: { target: Ref; name: string; annotation: boolean }) {
  const [value, setValue] = useState<{ text: string; base64?: boolean }>();
  const task = useTask();
  const path = pathWith("secret", { ...target, key: name, annotation: String(annotation) });
  const toggle = () => (value ? setValue(undefined) : task.run(async () => setValue(await get(path))));
  return (
    <div class="secret">
      <pre>{value ? value.text : "••••••••"}</pre>
      {value?.base64 && <span class="tag">base64</span>}
      <button type="button" class="quiet" aria-label={`${value ? "Hide" : "Reveal"} ${name}`} onClick={toggle}>
        {value ? "Hide" : "Reveal"}
      </button>
      <ErrorText error={task.error} />
    </div>
  );
}

function Containers({ object }: { object: unknown }) {
  const spec = field(object, "spec.template.spec") ?? field(object, "spec.jobTemplate.spec.template.spec") ?? field(object, "spec");
  const containers = [...items(spec, "initContainers"), ...items(spec, "containers")];
  const statuses = [...items(object, "status.initContainerStatuses"), ...items(object, "status.containerStatuses")];
  if (containers.length === 0) return null;
  return (
    <Card title="Containers">
      <SimpleTable
        label="Table of containers"
        head={["Name", "Image", "Requests", "Limits", ...(statuses.length > 0 ? ["State", "Restarts"] : [])]}
        rows={containers.map((container) => {
          const name = text(container, "name");
          const status = statuses.find((other) => text(other, "name") === name);
          const state = text(status, "state.waiting.reason") || text(status, "state.terminated.reason") || (status ? "Running" : "");
          const amounts = (path: string) => <pre>{pairLines(path)(container) || "None"}</pre>;
          return [
            name,
            name,
            text(container, "image"),
            amounts("resources.requests"),
            amounts("resources.limits"),
            state,
            text(status, "restartCount"),
          ];
        })}
      />
    </Card>
  );
}

function Conditions({ object }: { object: unknown }) {
  const conditions = items(object, "status.conditions");
  if (conditions.length === 0) return null;
  return (
    <Card title="Conditions">
      <SimpleTable
        label="Table of conditions"
        head={["Type", "Status", "For", "Message"]}
        rows={conditions.map((c) => [
          text(c, "type"),
          text(c, "type"),
          text(c, "status"),
          <Age key="age" time={text(c, "lastTransitionTime")} />,
          <span key="message" class="prose muted">
            {text(c, "message") || text(c, "reason")}
          </span>,
        ])}
      />
    </Card>
  );
}
