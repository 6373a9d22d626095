import { useAccess } from "../access";
import { usePoll } from "../api/poll";
import type { Amount, Capacity, Entry, Master, Report } from "../api/types";
import { integer, units } from "../format";
import { useLocation } from "../router";
import { Findings } from "../ui/Findings";
import { Card, Page, Tile } from "../ui/layout";
import { MastersTable, Tolerance } from "../ui/Masters";
import { Await, Notice } from "../ui/states";
import { Age, ObjectLink } from "../ui/values";
import { Alerts } from "./Alerts";

export function Overview() {
  const { namespace } = useLocation();
  const access = useAccess();
  const problems = usePoll<Report>("problems", { namespace }, 3);
  return (
    <Page title="Overview" beside={<span class="muted">{namespace}</span>}>
      <Card title="Problems" aside={problems.data?.findings?.length ? problems.data.summary : ""}>
        <Await value={problems}>{(report) => <Findings report={report} />}</Await>
      </Card>
      {access.can("list", "pods") && <Usage namespace={namespace} />}
      <div class="columns">
        <div class="stack">
          {access.canSeeMasters && <Masters />}
          <Alerts namespace={namespace} />
        </div>
        <Changes namespace={namespace} />
      </div>
    </Page>
  );
}

function Usage({ namespace }: { namespace: string }) {
  const capacity = usePoll<Capacity>("capacity", { namespace }, 5);
  return (
    <Await value={capacity}>
      {(c) => (
        <section class="tiles" aria-label="Capacity and usage">
          {c.nodes > 0 && <Readiness name="Nodes" ready={c.readyNodes} all={c.nodes} />}
          <Readiness name="Pods" ready={c.readyPods} all={c.pods} />
          <Resource
            name="CPU"
            capacity={c}
            amount="cpu"
            format={(n) => `${n.toLocaleString("en-US", { maximumFractionDigits: 2 })} cores`}
          />
          <Resource name="Memory" capacity={c} amount="memory" format={units.bytes} />
        </section>
      )}
    </Await>
  );
}

/** A bar with a filled part, and a lighter part behind it. The tile's text has the same figures. */
function Bar({ part, behind = 0, whole, tone }: { part: number; behind?: number; whole: number; tone: string }) {
  const width = (n: number) => ({ width: `${whole > 0 ? Math.min(100, (100 * n) / whole) : 0}%` });
  return (
    <div class={`bar ${tone}`}>
      <div class="behind" style={width(behind)} />
      <div style={width(part)} />
    </div>
  );
}

function Readiness({ name, ready, all }: { name: string; ready: number; all: number }) {
  return (
    <Tile
      name={name}
      value={`${integer(ready)} / ${integer(all)}`}
      note={ready < all ? `${integer(all - ready)} not ready` : all > 0 ? "All ready" : "None"}
    >
      <Bar part={ready} whole={all} tone="good" />
    </Tile>
  );
}

function Resource({
  name,
  capacity,
  amount,
  format,
}: {
  name: string;
  capacity: Capacity;
  amount: keyof Amount;
  format(n: number): string;
}) {
  const [used, requested, total] = [capacity.used?.[amount], capacity.requested[amount], capacity.total[amount]];
  const notes = [total > 0 && `of ${format(total)}`, used === undefined ? "usage unknown" : `${format(requested)} requested`];
  return (
    <Tile
      name={`${name} ${used === undefined ? "requested" : "used"}`}
      value={format(used ?? requested)}
      note={notes.filter(Boolean).join(" · ")}
    >
      <Bar
        part={used ?? requested}
        behind={requested}
        whole={total || Math.max(requested, used ?? 0)}
        tone={total && (used ?? 0) > 0.9 * total ? "bad" : ""}
      />
    </Tile>
  );
}

function Masters() {
  const masters = usePoll<Master[]>("masters", {}, 3);
  return (
    <Card title="Masters" aside={<Tolerance masters={masters.data} />}>
      <Await value={masters}>{(list) => <MastersTable masters={list} />}</Await>
    </Card>
  );
}

function Changes({ namespace }: { namespace: string }) {
  const changes = usePoll<Entry[]>("changes", { namespace }, 10);
  const item = (entry: Entry) => (
    <li key={`${entry.kind}/${entry.namespace}/${entry.name}`} class="entry change">
      <ObjectLink target={entry} qualified={!namespace} />
      <span class="muted">
        {entry.created ? "created" : "changed"} {entry.by && `by ${entry.by}`}
      </span>
      <Age time={entry.changed} />
    </li>
  );
  return (
    <Card title="Recent changes">
      <Await value={changes}>
        {(list) => (list.length === 0 ? <Notice icon="box" title="Nothing here yet" /> : <ul class="rows">{list.map(item)}</ul>)}
      </Await>
    </Card>
  );
}
