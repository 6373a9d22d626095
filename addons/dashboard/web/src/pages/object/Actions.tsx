import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { type Access, useAccess } from "../../access";
import { asFailure, Failure, pathWith, post } from "../../api/client";
import { text } from "../../api/fields";
import { refresh, usePoll } from "../../api/poll";
import type { Kind, Ref, Revision, Row } from "../../api/types";
import { plural } from "../../format";
import { listPath, navigate } from "../../router";
import { Confirm, Field } from "../../ui/controls";
import { Await } from "../../ui/states";
import { Age } from "../../ui/values";
import type { Shown } from "./shown";

const backups = "volumebackups.volumes.xebec.io";
const rolloutKinds = ["deployments.apps", "statefulsets.apps", "daemonsets.apps"];

const dataLoss: Record<string, string> = {
  namespaces: "Everything in the namespace is deleted with it.",
  persistentvolumeclaims: "The volume's data is deleted too, unless its reclaim policy is Retain.",
  "customresourcedefinitions.apiextensions.k8s.io": "All objects of this kind are deleted with it.",
};

interface Action {
  verb: string;
  title: string;
  danger?: boolean;
  offered?: boolean;
  body: ComponentChildren;
}

/** Returns what the user may do to the object that is shown, or else to any object of the kind. */
export function actionsOf(access: Access, kind: Kind, { target, object, map }: Partial<Shown> = {}) {
  const can = (verb: string, subresource = "") => access.can(verb, kind.id + subresource, target?.name);
  const rollsOut = rolloutKinds.includes(kind.id) && can("patch");
  const isNode = kind.id === "nodes" && can("patch");
  const isCronJob = kind.id === "cronjobs.batch";
  const mayBe = (path: string, value: boolean) => !object || (text(object, path) === "true") === value;
  const autoscaler = map?.data?.nodes.find((node) => node.kind === "horizontalpodautoscalers.autoscaling");

  const actions: Action[] = [
    {
      verb: "scale",
      title: "Scale",
      offered: target && kind.scalable && can("patch", "/scale"),
      body: (
        <>
          {autoscaler && <p class="banner">The autoscaler {autoscaler.name} will override this. Change its minimum or maximum instead.</p>}
          <Field label="Replicas">
            {(ties) => (
              <input {...ties} name="replicas" type="number" required min={0} max={100000} defaultValue={text(object, "spec.replicas")} />
            )}
          </Field>
        </>
      ),
    },
    { verb: "restart", title: "Restart", offered: rollsOut, body: <p>Its pods are replaced by new ones, as in an update.</p> },
    { verb: "rollback", title: "Roll back", offered: target && rollsOut, body: target && <Revisions target={target} /> },
    {
      verb: "run",
      title: "Run",
      offered: isCronJob && access.can("create", "jobs.batch"),
      body: <p>A Job is created now from its template, even if it is suspended or another one is running.</p>,
    },
    {
      verb: "suspend",
      title: "Suspend",
      offered: isCronJob && can("patch") && mayBe("spec.suspend", false),
      body: <p>It starts no more Jobs. Those that run continue.</p>,
    },
    {
      verb: "resume",
      title: "Resume",
      offered: isCronJob && can("patch") && mayBe("spec.suspend", true),
      body: <p>It follows its schedule again. A missed run may start at once.</p>,
    },
    {
      verb: "backup",
      title: "Back up",
      offered: kind.id === "persistentvolumeclaims" && access.can("create", backups),
      body: <p>Its volume is copied to the cluster's backup target. Writers may be paused during the snapshot.</p>,
    },
    {
      verb: "cordon",
      title: "Cordon",
      offered: isNode && mayBe("spec.unschedulable", false),
      body: <p>No new pods are scheduled on it. Those that run stay.</p>,
    },
    {
      verb: "uncordon",
      title: "Uncordon",
      offered: isNode && mayBe("spec.unschedulable", true),
      body: <p>New pods can be scheduled on it again.</p>,
    },
    {
      verb: "drain",
      title: "Drain",
      danger: true,
      offered: target && isNode && access.can("create", "pods/eviction"),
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
      body: <p>{dataLoss[kind.id] ?? "What it owns is deleted with it."}</p>,
    },
  ];
  return actions.filter(({ offered }) => offered);
}

/** The actions on the page of an object. */
export function Actions(shown: Shown) {
  const { target, kind, object } = shown;
  const act = async (verb: string, value: (name: string) => string) => {
    const options = { replicas: Number(value("replicas")), revision: Number(value("revision")), force: value("force") !== "" };
    await post("act", { ...target, uid: object.metadata.uid, verb, ...options }).finally(refresh);
    if (verb === "delete") navigate(listPath(kind.id));
    if (verb === "backup") navigate(pathWith(listPath(backups), { ns: target.namespace, q: target.name }));
  };
  return <Buttons actions={actionsOf(useAccess(), kind, shown)} subject={`${kind.kind} ${target.name}`} act={act} />;
}

/** The actions on the selected rows of a list. Rows that fail stay selected. */
export function BulkActions({ kind, rows, onSelect }: { kind: Kind; rows: Row[]; onSelect(rows: Row[]): void }) {
  const nameOf = ({ namespace, name }: Row) => (namespace ? `${namespace}/${name}` : name);
  const act = async (verb: string) => {
    const failed = new Map<Row, string>();
    for (const row of rows) {
      await post("act", { ...row, kind: kind.id, verb }).catch((error) =>
        failed.set(row, `${kind.kind} ${nameOf(row)}: ${asFailure(error).message}`),
      );
    }
    onSelect([...failed.keys()]);
    if (failed.size > 0) throw new Failure("Rejected", [...failed.values()].join("\n"));
  };
  const subject = `${rows.length} ${rows.length === 1 ? kind.kind : plural(kind)}`;
  return (
    <>
      <button type="button" class="quiet" onClick={() => onSelect([])}>
        Deselect {subject}
      </button>
      <Buttons actions={actionsOf(useAccess(), kind)} subject={subject} act={act}>
        <p>
          For {rows.length > 1 && "each of"} <strong>{rows.map(nameOf).join(", ")}</strong>:
        </p>
      </Buttons>
    </>
  );
}

interface ButtonsProps {
  actions: Action[];
  subject: string;
  act(verb: string, value: (name: string) => string): Promise<void>;
  children?: ComponentChildren;
}

function Buttons({ actions, subject, act, children }: ButtonsProps) {
  const [action, choose] = useState<Action>();
  return (
    <>
      {actions.map((one) => (
        <button key={one.verb} type="button" class={one.verb === "delete" ? "destructive" : ""} onClick={() => choose(one)}>
          {one.title}
        </button>
      ))}
      {action && (
        <Confirm
          title={`${action.title} ${subject}?`}
          verb={action.title}
          danger={action.danger}
          onConfirm={(value) => act(action.verb, value)}
          onClose={() => choose(undefined)}
        >
          {children}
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
