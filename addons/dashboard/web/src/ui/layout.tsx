import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import type { Loaded } from "../api/poll";
import type { Listing } from "../api/types";
import { Notice, Waiting } from "./states";

interface PageProps {
  title: string;
  above?: ComponentChildren;
  beside?: ComponentChildren;
  actions?: ComponentChildren;
  /** The page takes the window's height, and its last child scrolls. */
  fill?: boolean;
  children: ComponentChildren;
}

export function Page({ title, above, beside, actions, fill, children }: PageProps) {
  useEffect(() => {
    document.title = `${title} · Xebec`;
  }, [title]);
  return (
    <div class={fill ? "page fill" : "page"}>
      <div class="page-head">
        {above && <div class="crumbs">{above}</div>}
        <h1>{title}</h1>
        {beside}
        <div class="actions">{actions}</div>
      </div>
      {children}
    </div>
  );
}

export function Card({ title, aside, children }: { title: string; aside?: ComponentChildren; children: ComponentChildren }) {
  return (
    <section class="card" aria-label={title}>
      <div class="card-head">
        <h2>{title}</h2>
        <div class="muted">{aside}</div>
      </div>
      {children}
    </section>
  );
}

/** A box whose content may overflow. It takes the focus, so that the arrow keys scroll it. */
export function Scroller({ label, children, ...rest }: { label: string; class?: string; children: ComponentChildren }) {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: Safari does not focus scrolling boxes by itself
    <section class={`scroller ${rest.class ?? ""}`} aria-label={label} tabIndex={0}>
      {children}
    </section>
  );
}

export function SimpleTable({ label, head, rows }: { label: string; head: string[]; rows: [key: string, ...ComponentChildren[]][] }) {
  return (
    <Scroller label={label}>
      <table class="simple">
        <thead>
          <tr>
            {head.map((name) => (
              <th key={name}>{name}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map(([key, ...cells]) => (
            <tr key={key}>
              {head.map((name, i) => (
                <td key={name}>{cells[i]}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </Scroller>
  );
}

export function ListingTable<T>(props: { value: Loaded<Listing<T>>; noun: string; head: string[]; cells(item: T): ComponentChildren[] }) {
  const { data, error } = props.value;
  if (!data) return <Waiting error={error} />;
  if (data.items.length === 0 && !data.more) return <Notice icon="box" title={`No ${props.noun}`} />;
  return (
    <>
      <SimpleTable
        label={`Table of ${props.noun}`}
        head={props.head}
        rows={data.items.map((item, i) => [String(i), ...props.cells(item)])}
      />
      {data.more && <div class="card-foot">There are more {props.noun} than are shown.</div>}
    </>
  );
}

/** Names with values. Those without a value are left out. */
export function Facts({ facts }: { facts: [string, ComponentChildren][] }) {
  return (
    <dl class="facts">
      {facts
        .filter(([, value]) => value)
        .map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  );
}

export function Tile({
  name,
  value,
  note,
  children,
}: {
  name: string;
  value: string;
  note?: ComponentChildren;
  children?: ComponentChildren;
}) {
  return (
    <div class="card tile">
      <div class="muted">{name}</div>
      <div class="figure">{value}</div>
      {children}
      <div class="muted small">{note}</div>
    </div>
  );
}
