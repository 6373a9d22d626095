// A list whose rows stay on the server. It asks for the ones in view as the user scrolls.
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { useAccess } from "../access";
import { type Failure, pathWith } from "../api/client";
import { useReportOutage } from "../api/outage";
import { openStream, type Stream } from "../api/stream";
import type { Column, Kind, Row, RowWindow, Tone } from "../api/types";
import { integer, plural } from "../format";
import { Link, objectPath } from "../router";
import { Notice, Waiting } from "./states";
import { Age, Status } from "./values";

const rowHeight = 34; // as in table.css
const overscan = 15; // rows beyond each edge, and the step by which the window moves
const maxSelected = 200;

interface Props {
  kind: Kind;
  namespace: string;
  labels?: string;
  fields?: string;
  filter?: string;
  sort: string;
  onSort(sort: string): void;
  wide?: boolean;
  hide?: string[];
  empty?: string;
  selected?: Row[];
  /** Gives the rows checkboxes. */
  onSelect?(rows: Row[]): void;
}

function useRows(path: string, view: string) {
  const [state, setState] = useState<{ path?: string; rows?: RowWindow; error?: Failure }>({});
  const stream = useRef<Stream | undefined>(undefined);
  const latest = useRef(view);
  latest.current = view;
  useLayoutEffect(() => {
    const opened = openStream<RowWindow>(path, {
      reconnect: true,
      open: () => opened.send(JSON.parse(latest.current)),
      data: (rows, error) => setState({ path, rows, error }),
      end: (error) => setState((old) => ({ path, error, rows: error?.isOutage && old.path === path ? old.rows : undefined })),
    });
    stream.current = opened;
    return opened.close;
  }, [path]);
  useEffect(() => stream.current?.send(JSON.parse(view)), [view]);
  const current = state.path === path ? state : {};
  useReportOutage(current.error);
  return current;
}

export function LiveTable({
  kind,
  namespace,
  labels,
  fields,
  filter = "",
  sort,
  onSort,
  wide,
  hide = [],
  empty,
  selected = [],
  onSelect,
}: Props) {
  const box = useRef<HTMLElement>(null);
  const [offset, setOffset] = useState(0);
  const path = pathWith("rows", { kind: kind.id, namespace, labels, fields });
  const limit = Math.ceil(innerHeight / rowHeight) + 3 * overscan;
  const { rows: list, error } = useRows(path, JSON.stringify({ filter, sort, offset, limit }));
  // biome-ignore lint/correctness/useExhaustiveDependencies: another list or order starts at the top
  useEffect(() => {
    box.current?.scrollTo({ top: 0 });
    setOffset(0);
  }, [path, filter, sort]);

  if (!list || (list.total === 0 && (list.loading || error))) return <Waiting error={error} />;
  if (list.total === 0)
    return <Notice icon="box" title={empty ?? `No ${plural(kind)}${kind.namespaced && namespace ? ` in ${namespace}` : ""}`} />;
  if (list.matches === 0 && !list.loading) return <Notice icon="search" title={`Nothing matches “${filter}”`} />;

  // The namespace is not a cell of the API's tables, so it has no index.
  const columns = list.columns
    .map((column, index) => ({ ...column, index }))
    .filter((column) => !hide.includes(column.name) && (wide || !column.wide || (kind.id === "pods" && column.name === "Node")));
  if (kind.namespaced && !namespace) columns.splice(1, 0, { name: "Namespace", width: 14, index: -1 });
  // On a narrow screen the status comes right after the name, and long cells are cut sooner.
  const narrow = innerWidth < 800;
  const status = columns.findIndex((column) => column.name === "Status");
  if (narrow && status > 1) columns.splice(1, 0, ...columns.splice(status, 1));
  const padding = ({ name }: Column) => (name === "Name" || name === "Status" ? 40 : 24); // with a checkbox or a dot
  const widthOf = (column: Column) =>
    Math.max(column.name.length + 2, column.time ? 0 : Math.min(column.width + 2, narrow ? 28 : 56)) * 7 + padding(column);
  const onScroll = () => setOffset(Math.max(0, (Math.floor((box.current?.scrollTop ?? 0) / rowHeight / overscan) - 1) * overscan));
  const checkbox = (label: string, rows: Row[]) => {
    const others = selected.filter(({ uid }) => !rows.some((row) => row.uid === uid));
    const checked = selected.length - others.length === rows.length;
    const disabled = others.length + rows.length > maxSelected;
    const toggle = () => onSelect?.(checked ? others : [...others, ...rows]);
    return onSelect && <input type="checkbox" aria-label={label} checked={checked} disabled={disabled} onChange={toggle} />;
  };
  const below = list.matches - list.offset - list.rows.length;
  const tableStyle = {
    minWidth: `${columns.reduce((sum, column) => sum + widthOf(column), 0)}px`,
    "--above": `${list.offset * rowHeight}px`,
    "--below": `${below * rowHeight}px`,
  };
  return (
    <>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: see Scroller */}
      <section ref={box} class="scroller live" aria-label={`Table of ${plural(kind)}`} tabIndex={0} onScroll={onScroll}>
        <table style={tableStyle} aria-rowcount={list.matches + 1}>
          <thead>
            <tr aria-rowindex={1}>
              {columns.map(({ name, ...column }) => (
                <th
                  key={column.index}
                  style={{ width: `${widthOf({ name, ...column })}px` }}
                  aria-sort={sort === name ? "ascending" : sort === `-${name}` ? "descending" : undefined}
                >
                  {name === "Name" && list.rows.length === list.matches && checkbox("Select all", list.rows)}
                  <button type="button" onClick={() => onSort(sort === name ? `-${name}` : name)}>
                    {name}
                  </button>
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {list.rows.map((row, i) => (
              <tr key={`${row.namespace}/${row.name}`} aria-rowindex={list.offset + i + 2}>
                {columns.map((column) => {
                  const value = row.cells[column.index] ?? row.namespace ?? "";
                  return (
                    <td key={column.index} title={value.length > 30 ? value : undefined}>
                      {column.name === "Name" && checkbox(`Select ${row.name}`, [row])}
                      <Cell kind={kind} row={row} column={column} value={value} />
                    </td>
                  );
                })}
              </tr>
            ))}
          </tbody>
        </table>
      </section>
      <div class="card-foot">
        {filter && `${integer(list.matches)} of `}
        {integer(list.total)} {list.total === 1 ? kind.kind : plural(kind)}
        {list.loading ? " so far…" : error ? " · not up to date" : ""}
      </div>
    </>
  );
}

function Cell({ kind, row, column, value }: { kind: Kind; row: Row; column: Column; value: string }) {
  const access = useAccess();
  if (!value) return null;
  if (column.time) return <Age time={value} />;
  if (column.name === "Name") return <Link to={objectPath({ ...row, kind: kind.id })}>{value}</Link>;
  if (column.name === "Node" && kind.id === "pods" && access.can("get", "nodes")) {
    return <Link to={objectPath({ kind: "nodes", name: value })}>{value}</Link>;
  }
  if (column.name === "Object" && kind.id === "events") {
    const [singular, name = ""] = value.split("/");
    const about = access.kinds.find((k) => k.kind.toLowerCase() === singular);
    if (about) return <Link to={objectPath({ kind: about.id, namespace: about.namespaced ? row.namespace : "", name })}>{value}</Link>;
  }
  const isStatus =
    column.name === "Status" || (column.name === "Type" && kind.id === "events") || (column.name === "Ready" && kind.id !== "pods");
  // A running pod has the tone of its second column, Ready.
  const tone = toneOf(kind.id === "pods" && value === "Running" ? (row.cells[1] ?? "") : value);
  return isStatus ? <Status tone={tone}>{value}</Status> : value;
}

function toneOf(status: string): Tone | undefined {
  const [, ready, wanted] = status.match(/^(\d+)\/(\d+)$/) ?? [];
  if (wanted) return wanted === "0" ? undefined : Number(ready) < Number(wanted) ? "pending" : "good";
  if (/Err|BackOff|Fail|NotReady|OOM|Evicted|Lost|Unknown|Invalid|False/.test(status)) return "bad";
  if (/Pending|Creating|Init|Terminating|Disabled|Warning|Gated/.test(status)) return "pending";
  return /^(Running|Ready|Active|Bound|Available|Complete|True)$/.test(status) ? "good" : undefined;
}
