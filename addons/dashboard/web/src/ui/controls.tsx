import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { useTask } from "../api/poll";
import { ErrorText } from "./states";

interface SelectProps {
  label: string;
  value: string;
  options: (string | [value: string, text: string])[];
  onChange(value: string): void;
}

export function Select({ label, value, options, onChange }: SelectProps) {
  return (
    <select aria-label={label} title={label} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
      {options
        .map((option) => (typeof option === "string" ? [option, option] : option))
        .map(([key, text]) => (
          <option key={key} value={key}>
            {text}
          </option>
        ))}
    </select>
  );
}

export function Checkbox({ label, checked, onChange }: { label: string; checked: boolean; onChange(checked: boolean): void }) {
  return (
    <label class="checkbox">
      <input type="checkbox" checked={checked} onChange={(event) => onChange(event.currentTarget.checked)} />
      {label}
    </label>
  );
}

/** A labelled form control. The function gets the attributes that tie it to the label and the hint. */
export function Field(props: {
  label: string;
  hint?: string;
  children(ties: { id: string; "aria-describedby": string }): ComponentChildren;
}) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{props.label}</label>
      {props.children({ id, "aria-describedby": `${id}-hint` })}
      <div id={`${id}-hint`} class="muted small">
        {props.hint}
      </div>
    </div>
  );
}

/** Returns a submit handler that passes on a reader of the form's fields. */
export const submitted = (handle: (value: (name: string) => string) => void) => (event: Event) => {
  event.preventDefault();
  const data = new FormData(event.currentTarget as HTMLFormElement);
  handle((name) => String(data.get(name) ?? ""));
};

export function Modal(props: { label: string; class?: string; onClose(): void; children: ComponentChildren }) {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const element = dialog.current;
    const opener = document.activeElement;
    element?.setAttribute("closedby", "any");
    element?.showModal();
    return () => {
      element?.close();
      if (opener instanceof HTMLElement) opener.focus();
    };
  }, []);
  // Unmounting also fires the event, which must not close a dialog that has replaced this one.
  return (
    <dialog ref={dialog} class={props.class} aria-label={props.label} onClose={() => dialog.current && props.onClose()}>
      {props.children}
    </dialog>
  );
}

interface ConfirmProps<T> {
  title: string;
  verb: string;
  danger?: boolean;
  disabled?: boolean;
  onConfirm(value: (name: string) => string): Promise<T>;
  /** Is called after a success, instead of onClose. */
  onDone?(result: T): void;
  onClose(): void;
  children: ComponentChildren;
}

/** Asks before a change. It closes when the change has succeeded, and shows why if it has not. */
export function Confirm<T>({ title, verb, danger, disabled, onConfirm, onClose, onDone = onClose, children }: ConfirmProps<T>) {
  const task = useTask();
  return (
    <Modal label={title} onClose={onClose}>
      <form class="stack" onSubmit={submitted((value) => task.run(() => onConfirm(value).then(onDone)))}>
        <h2>{title}</h2>
        {children}
        <ErrorText error={task.error} />
        <div class="actions">
          <button type="button" onClick={onClose}>
            {task.busy ? "Close" : "Cancel"}
          </button>
          <button type="submit" class={danger ? "danger" : "primary"} disabled={task.busy || disabled}>
            {task.busy ? "Working…" : verb}
          </button>
        </div>
      </form>
    </Modal>
  );
}
