import { useState } from "preact/hooks";
import { useAccess } from "../../access";
import { post } from "../../api/client";
import { text } from "../../api/fields";
import { refresh, usePoll } from "../../api/poll";
import type { Ref, Revision } from "../../api/types";
import { listPath, navigate } from "../../router";
import { Confirm, Field } from "../../ui/controls";
import { Await } from "../../ui/states";
import { Age } from "../../ui/values";
import type { Shown } from "./shown";

const rolloutKinds = ["deployments.apps", "statefulsets.apps", "daemonsets.apps"];

const dataLoss: Record<string, string> = {
  namespaces: "Everything in the namespace is deleted with it.",
  persistentvolumeclaims: "The volume's data is deleted too, unless its reclaim policy is Retain.",
  "customresourcedefinitions.apiextensions.k8s.io": "All objects of this kind are deleted with it.",
};

export function Actions({ target, kind, object }: Shown) {
  const access = useAccess();
  const [chosen, choose] = useState("");
  const can = (verb: string, subresource = "") => access.can(verb, kind.id + subresource, target.name);
  const rollsOut = rolloutKinds.includes(kind.id) && can("patch");
  const isNode = kind.id === "nodes" && can("patch");
  const cordoned = text(object, "spec.unschedulable") === "true";

  const actions = [
    {
      verb: "scale",
      title: "Scale",
      offered: kind.scalable && can("patch", "/scale"),
      body: (
        <Field label="Replicas">
          {(ties) => (
            <input {...ties} name="replicas" type="number" required min={0} max={100000} defaultValue={text(object, "spec.replicas")} />
          )}
        </Field>
      ),
    },
    { verb: "restart", title: "Restart", offered: rollsOut, body: <p>Its pods are replaced by new ones, as in an update.</p> },
    { verb: "rollback", title: "Roll back", offered: rollsOut, body: <Revisions target={target} /> },
    { verb: "cordon", title: "Cordon", offered: isNode && !cordoned, body: <p>No new pods are scheduled on it. Those that run stay.</p> },
    { verb: "uncordon", title: "Uncordon", offered: isNode && cordoned, body: <p>New pods can be scheduled on it again.</p> },
    {
      verb: "drain",
      title: "Drain",
      danger: true,
      offered: isNode && access.can("create", "pods/eviction"),
      body: (
        <>
          <p>
            It is cordoned, and its pods are evicted, except those of DaemonSets. Disruption budgets are respected. This waits up to two
            minutes.
          </p>
          <label class="checkbox">
            <input type="checkbox" name="force" />
            Also evict pods without a controller, and delete emptyDir data
          </label>
        </>
      ),
    },
    {
      verb: "delete",
      title: "Delete",
      danger: true,
      offered: can("delete"),
      body: <p>{dataLoss[kind.id] ?? "What it owns is deleted with it."} This cannot be undone.</p>,
    },
  ];
  const action = actions.find(({ verb }) => verb === chosen);
  const act = async (value: (name: string) => string) => {
    const options = { replicas: Number(value("replicas")), revision: Number(value("revision")), force: value("force") !== "" };
    await post("act", { ...target, uid: object.metadata.uid, verb: chosen, ...options }).finally(refresh);
    if (chosen === "delete") navigate(listPath(kind.id));
  };
  return (
    <>
      {actions
        .filter(({ offered }) => offered)
        .map(({ verb, title }) => (
          <button key={verb} type="button" class={verb === "delete" ? "destructive" : ""} onClick={() => choose(verb)}>
            {title}
          </button>
        ))}
      {action && (
        <Confirm
          title={`${action.title} ${kind.kind} ${target.name}?`}
          verb={action.title}
          danger={action.danger}
          onConfirm={act}
          onClose={() => choose("")}
        >
          {action.body}
        </Confirm>
      )}
    </>
  );
}

function Revisions({ target }: { target: Ref }) {
  const revisions = usePoll<Revision[]>("revisions", target, Infinity);
  const option = ({ number, images, created }: Revision, i: number) => (
    <label key={number} class="checkbox">
      <input type="radio" name="revision" value={number} defaultChecked={i === 0} />
      <span>
        Revision {number} <code>{images.join(", ")}</code>{" "}
        <span class="muted">
          <Age time={created} suffix=" ago" />
        </span>
      </span>
    </label>
  );
  return (
    <Await value={revisions}>
      {([, ...earlier]) =>
        earlier.length === 0 ? <p>There is no earlier revision.</p> : <div class="stack tight">{earlier.map(option)}</div>
      }
    </Await>
  );
}
