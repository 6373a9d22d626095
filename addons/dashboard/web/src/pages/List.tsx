import { useLayoutEffect, useState } from "preact/hooks";
import { useAccess } from "../access";
import type { Row } from "../api/types";
import { plural } from "../format";
import { setParams, useLocation } from "../router";
import { Checkbox } from "../ui/controls";
import { LiveTable } from "../ui/LiveTable";
import { Page } from "../ui/layout";
import { Notice } from "../ui/states";
import { actionsOf, BulkActions } from "./object/Actions";

export function List({ id }: { id: string }) {
  const { namespace, param } = useLocation();
  const access = useAccess();
  const kind = access.kind(id);
  const filter = param("q");
  const [selected, select] = useState<Row[]>([]);
  // biome-ignore lint/correctness/useExhaustiveDependencies: rows that are no longer listed must not stay selected
  useLayoutEffect(() => select([]), [namespace, filter]);
  if (!kind) return <UnknownKind id={id} />;
  const controls = (
    <>
      {selected.length > 0 && <BulkActions kind={kind} rows={selected} onSelect={select} />}
      <Checkbox label="All columns" checked={param("wide") !== ""} onChange={(wide) => setParams({ wide: wide ? "true" : "" })} />
      <input
        type="search"
        class="filter"
        aria-label="Filter"
        placeholder="Filter: web app=db !running"
        value={filter}
        onInput={(event) => setParams({ q: event.currentTarget.value })}
      />
    </>
  );
  return (
    <Page title={plural(kind)} beside={<span class="muted">{kind.group}</span>} actions={controls} fill>
      <div class="card">
        <LiveTable
          kind={kind}
          namespace={kind.namespaced ? namespace : ""}
          filter={filter}
          wide={param("wide") !== ""}
          sort={param("sort") || (id === "events" ? "Last Seen" : "")}
          onSort={(sort) => setParams({ sort })}
          selected={selected}
          onSelect={actionsOf(access, kind).length > 0 ? select : undefined}
        />
      </div>
    </Page>
  );
}

export function UnknownKind({ id }: { id: string }) {
  return (
    <Page title="Not found">
      <Notice icon="search" title={`The cluster has no resource ${id}`} />
    </Page>
  );
}
