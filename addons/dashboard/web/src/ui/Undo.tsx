import { useEffect, useState } from "preact/hooks";
import { asFailure, post } from "../api/client";
import { type Loaded, refresh } from "../api/poll";
import type { Change, ChangedObject, UndoPlan, UndoResult } from "../api/types";
import { Confirm, Modal } from "./controls";
import { Differences } from "./Differences";
import { Scroller } from "./layout";
import { Await, sentence } from "./states";

const nameOf = ({ kind, namespace, name }: ChangedObject) => `${kind} ${namespace ? `${namespace}/` : ""}${name}`;

/** Shows the plan that takes a change back, asks, and then shows the result. */
export function Undo({ change, onClose }: { change: Change; onClose(): void }) {
  const [plan, setPlan] = useState<Loaded<UndoPlan>>({});
  const [result, setResult] = useState<UndoResult>();
  useEffect(() => {
    post<UndoPlan>("undo-plan", { change }).then(
      (data) => setPlan({ data }),
      (error) => setPlan({ error: asFailure(error) }),
    );
  }, [change]);
  if (result) return <Result {...result} onClose={onClose} />;
  return (
    <Confirm
      title={`Restore ${nameOf(change.object)} to before it was ${change.verb}?`}
      verb="Undo"
      danger={plan.data?.steps.some(({ action }) => action === "delete" || action === "replace")}
      disabled={!plan.data?.steps.some(({ action }) => action !== "skip")}
      onConfirm={() => post<UndoResult>("undo", { change, digest: plan.data?.digest })}
      onDone={setResult}
      onClose={onClose}
    >
      <Await value={plan}>{(data) => <Plan {...data} />}</Await>
    </Confirm>
  );
}

function Plan({ steps, notes }: UndoPlan) {
  return (
    <Scroller label="Plan" class="stack">
      <p>{steps.length === 0 ? "There is nothing to do." : "This also takes back its later changes."}</p>
      {notes?.map((note) => (
        <p key={note} class="banner">
          {note}
        </p>
      ))}
      {steps.map((step) => (
        <div key={JSON.stringify(step.object)} class="stack tight">
          <strong>
            {sentence(step.action)} {nameOf(step.object)}
          </strong>
          {step.notes?.map((note) => (
            <p key={note} class="banner">
              {sentence(note)}
            </p>
          ))}
          <Differences fields={step.fields} />
        </div>
      ))}
    </Scroller>
  );
}

function Result({ error, remarks, onClose }: UndoResult & { onClose(): void }) {
  const title = error ? "The undo is incomplete" : "The change is undone";
  const close = () => {
    refresh();
    onClose();
  };
  return (
    <Modal label={title} class="stack" onClose={close}>
      <h2>{title}</h2>
      {error && <p class="error-text">{sentence(error)}. To complete it, undo the same change again.</p>}
      {remarks?.map(({ object, text }) => (
        <p key={nameOf(object) + text}>
          {nameOf(object)}: {text}
        </p>
      ))}
      <div class="actions">
        <button type="button" onClick={close}>
          Close
        </button>
      </div>
    </Modal>
  );
}
