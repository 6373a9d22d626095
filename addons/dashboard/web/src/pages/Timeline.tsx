// The change history, as a page and as a tab of an object.
import { useState } from "preact/hooks";
import { useAccess } from "../access";
import { usePoll } from "../api/poll";
import type { Change, Changes, Ref } from "../api/types";
import { count } from "../format";
import { useLocation } from "../router";
import { Differences, refOf } from "../ui/Differences";
import { Card, Page } from "../ui/layout";
import { Await, Notice } from "../ui/states";
import { Undo } from "../ui/Undo";
import { Age, ObjectLink } from "../ui/values";

/** The permission that undoing a change needs. */
const inverse = { created: "delete", updated: "update", deleted: "create" };

export function TimelinePage() {
  const { namespace } = useLocation();
  return (
    <Page title="Timeline" beside={<span class="muted">{namespace}</span>}>
      <Timeline scope={{ namespace }} />
    </Page>
  );
}

export function Timeline({ scope }: { scope: Partial<Ref> }) {
  const changes = usePoll<Changes>("timeline", scope, 10);
  const [undoing, setUndoing] = useState<Change>();
  const all = changes.data?.items ?? [];
  const byPeople = all.filter((change) => !change.automatic);
  return (
    <Card
      title="Changes"
      aside={
        changes.data && (
          <>
            The history begins <Age time={changes.data.begins} suffix=" ago" />
          </>
        )
      }
    >
      <Await value={changes}>
        {({ more, moreAutomatic, missing, restricted }) => (
          <>
            {byPeople.length === 0 && <Notice icon="clock" title="No change by a person is recorded" />}
            <ul class="rows">
              {byPeople.map((change) => (
                <Item key={keyOf(change)} change={change} onUndo={() => setUndoing(change)} />
              ))}
            </ul>
            <div class="card-foot">
              <Folded noun="other change" changes={all.filter((change) => change.automatic)} />
              {(more || moreAutomatic) && (
                <p>
                  Older changes {!more && "by controllers"} are left out. <code>xebec history</code> lists more.
                </p>
              )}
              {missing && <p>No longer kept: {missing.join("; ")}.</p>}
              {restricted && <p>This shows only the kinds that you may list.</p>}
            </div>
          </>
        )}
      </Await>
      {undoing && <Undo change={undoing} onClose={() => setUndoing(undefined)} />}
    </Card>
  );
}

const keyOf = ({ revision, object }: Change) => `${revision}/${object.resource}/${object.name}`;

function Item({ change, onUndo }: { change: Change; onUndo?(): void }) {
  const { namespace } = useLocation();
  const target = refOf(change.object);
  const allowed = useAccess().can(inverse[change.verb], target.kind, target.name);
  return (
    <li class="entry stack tight">
      <div class="toolbar">
        <ObjectLink target={target} qualified={target.namespace !== namespace} />{" "}
        <span class="grow">
          {change.verb} by {change.user}
          {change.manager && !change.automatic && <span class="muted"> ({change.manager})</span>}
        </span>
        <Age time={change.time} suffix=" ago" />
        {onUndo && allowed && (
          <button type="button" onClick={onUndo}>
            Undo
          </button>
        )}
      </div>
      {change.verb === "updated" && !change.fields && <p class="muted">The difference is no longer kept.</p>}
      <Differences fields={change.fields} more={change.moreFields} />
      <Folded noun="resulting change" changes={change.consequences ?? []} />
    </li>
  );
}

function Folded({ noun, changes }: { noun: string; changes: Change[] }) {
  return changes.length === 0 ? null : (
    <details>
      <summary class="muted">{count(changes.length, noun)} by controllers</summary>
      <ul>
        {changes.map((change) => (
          <Item key={keyOf(change)} change={change} />
        ))}
      </ul>
    </details>
  );
}
