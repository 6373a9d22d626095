import { useEffect, useState } from "preact/hooks";
import { useAccess } from "../../access";
import { get, pathWith, post } from "../../api/client";
import { refresh, useTask } from "../../api/poll";
import type { EditorDocument } from "../../api/types";
import { Checkbox, Confirm } from "../../ui/controls";
import { Scroller } from "../../ui/layout";
import { ErrorText, lazy, Waiting } from "../../ui/states";
import type { Shown } from "./shown";

export const YamlEditor = lazy(async () => (await import("../../widgets/YamlEditor")).YamlEditor);

interface Draft {
  original: EditorDocument;
  yaml: string;
}

/** Edits that are not applied yet, by the object's UID. They survive a visit to another page. */
const drafts = new Map<string, Draft>();

addEventListener("beforeunload", (event) => drafts.size > 0 && event.preventDefault());

export function Yaml({ target, kind, object }: Shown) {
  const { uid } = object.metadata;
  const [draft, setDraft] = useState(drafts.get(uid));
  const [diff, setDiff] = useState<string>();
  const [showStatus, setShowStatus] = useState(false);
  const task = useTask();
  const editable = useAccess().can("update", kind.id, target.name);

  const update = (next: Draft) => {
    if (next.yaml === next.original.yaml) drafts.delete(uid);
    else drafts.set(uid, next);
    setDraft(next);
  };
  const load = () =>
    task.run(async () => {
      const original = await get<EditorDocument>(pathWith("document", target));
      update({ original, yaml: original.yaml });
    });
  // biome-ignore lint/correctness/useExhaustiveDependencies: it loads once, so that nothing changes under the cursor
  useEffect(() => {
    if (!draft) load();
  }, []);
  if (!draft) return <Waiting error={task.error} />;

  const changed = draft.yaml !== draft.original.yaml;
  const send = (dryRun: boolean) => post<string>("apply", { ...target, ...draft, dryRun });
  const apply = async () => {
    await send(false);
    drafts.delete(uid);
    refresh();
    await load();
  };
  return (
    <>
      <div class="toolbar">
        <span class="muted grow">
          {!editable
            ? "You may read this object but not change it."
            : changed
              ? "Changed, not applied yet."
              : "Changes are shown as a diff before they are applied."}
          {kind.id === "secrets" && editable && " Hidden values stay as they are; set new ones under stringData."}
        </span>
        {draft.original.status && <Checkbox label="Show status" checked={showStatus} onChange={setShowStatus} />}
        <button type="button" disabled={task.busy} onClick={load}>
          {changed ? "Discard" : "Reload"}
        </button>
        {editable && (
          <button
            type="button"
            class="primary"
            disabled={!changed || task.busy}
            onClick={() => task.run(async () => setDiff(await send(true)))}
          >
            Review changes
          </button>
        )}
      </div>
      <ErrorText error={task.error} />
      <div class="card grow editors">
        <YamlEditor label="YAML" text={draft.yaml} readOnly={!editable} onChange={(yaml) => update({ ...draft, yaml })} />
        {showStatus && <YamlEditor label="Status" text={draft.original.status ?? ""} readOnly />}
      </div>
      {diff !== undefined && (
        <Confirm
          title={`Apply these changes to ${target.name}?`}
          verb="Apply"
          disabled={diff === ""}
          onConfirm={apply}
          onClose={() => setDiff(undefined)}
        >
          {diff === "" ? <p>The object would stay as it is.</p> : <Diff text={diff} />}
        </Confirm>
      )}
    </>
  );
}

function Diff({ text }: { text: string }) {
  const classes: Record<string, string> = { "+": "added", "-": "removed", "@": "muted" };
  return (
    <Scroller label="Diff" class="diff">
      {text
        .trimEnd()
        .split("\n")
        .map((line, i) => (
          // biome-ignore lint/suspicious/noArrayIndexKey: the lines never change their order
          <pre key={i} class={classes[line.charAt(0)]}>
            {line}
          </pre>
        ))}
    </Scroller>
  );
}
