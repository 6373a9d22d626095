// What the timeline and the plan of an undo share.
import type { ChangedField, ChangedObject, Ref } from "../api/types";
import { count, printable } from "../format";

export const refOf = ({ group, resource, namespace, name }: ChangedObject): Ref => ({
  kind: group ? `${resource}.${group}` : resource,
  namespace,
  name,
});

export function Differences({ fields, more = 0 }: { fields?: ChangedField[]; more?: number }) {
  return fields ? (
    <div class="diff">
      {fields.map((field) => (
        <div key={field.path}>
          <pre class="muted">{printable(field.path)}</pre>
          {field.old && <pre class="removed">- {printable(field.old)}</pre>}
          {field.new && <pre class="added">+ {printable(field.new)}</pre>}
        </div>
      ))}
      {more > 0 && <pre class="muted">and {count(more, "more field")}</pre>}
    </div>
  ) : null;
}
