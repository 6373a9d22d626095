import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { AccessContext, useAccess, useAccessOf } from "../../access";
import { member } from "../../api/client";
import { usePoll } from "../../api/poll";
import type { APIObject, ObjectMap, Ref } from "../../api/types";
import { plural } from "../../format";
import { Link, listPath, objectPath } from "../../router";
import { Charts, RangeSelect } from "../../ui/Chart";
import { LiveTable } from "../../ui/LiveTable";
import { Page } from "../../ui/layout";
import { Notice, Waiting } from "../../ui/states";
import { Status } from "../../ui/values";
import { UnknownKind } from "../List";
import { Timeline } from "../Timeline";
import { Actions } from "./Actions";
import { ContainerLogs, ContainerTerminal } from "./Containers";
import { chartsOf } from "./charts";
import { Summary } from "./Summary";
import type { Shown } from "./shown";
import { Yaml } from "./Yaml";

export function ObjectPage({ target, tab }: { target: Ref; tab: string }) {
  const kind = useAccess().kind(target.kind);
  // The object may be in another namespace than the chosen one.
  const { access, error } = useAccessOf(target.namespace ?? "");
  const object = usePoll<APIObject>("object", target, 2);
  const map = usePoll<ObjectMap>("map", target, 2);
  if (!kind) return <UnknownKind id={target.kind} />;

  const crumbs = (
    <>
      <Link to={listPath(kind.id)}>{plural(kind)}</Link>
      {target.namespace && <span> / {target.namespace}</span>}
    </>
  );
  if (!object.data || !access) {
    return (
      <Page title={target.name} above={crumbs}>
        <Waiting error={object.error ?? error} />
      </Page>
    );
  }
  return (
    <AccessContext.Provider value={access}>
      <Tabs key={object.data.metadata.uid} shown={{ target, kind, object: object.data, map }} tab={tab} crumbs={crumbs} />
    </AccessContext.Provider>
  );
}

function Tabs({ shown, tab, crumbs }: { shown: Shown; tab: string; crumbs: ComponentChildren }) {
  const access = useAccess();
  const { target, kind, object, map } = shown;
  const namespace = target.namespace ?? "";
  const selector = kind.namespaced ? map.data?.selector : undefined;
  const hasContainers = kind.id === "pods" || Boolean(selector);
  const charts = chartsOf(target);
  const pods = selector ? { labels: selector } : kind.id === "nodes" && { fields: `spec.nodeName=${target.name}` };
  // A kubelet gives a node's name in place of its UID.
  const events =
    kind.id === "nodes" ? `involvedObject.kind=Node,involvedObject.name=${target.name}` : `involvedObject.uid=${object.metadata.uid}`;

  const tabs = [
    { id: "", title: "Summary", view: <Summary {...shown} /> },
    { id: "pods", title: "Pods", view: pods && access.can("list", "pods") && <Related id="pods" namespace={namespace} {...pods} /> },
    { id: "events", title: "Events", view: access.can("list", "events") && <Related id="events" namespace={namespace} fields={events} /> },
    { id: "timeline", title: "Timeline", view: !member && <Timeline scope={target} /> },
    {
      id: "charts",
      title: "Charts",
      view: charts.length > 0 && <Charts charts={charts} namespace={kind.id === "namespaces" ? target.name : namespace} />,
    },
    { id: "logs", title: "Logs", view: hasContainers && access.can("get", "pods/log") && <ContainerLogs {...shown} /> },
    { id: "terminal", title: "Terminal", view: hasContainers && access.can("create", "pods/exec") && <ContainerTerminal {...shown} /> },
    { id: "yaml", title: "YAML", view: <Yaml {...shown} /> },
  ].filter(({ view }) => view);
  const health = map.data?.nodes[0];
  return (
    <Page
      title={target.name}
      above={crumbs}
      beside={health?.status && <Status tone={health.tone}>{health.status}</Status>}
      actions={<Actions {...shown} />}
      fill={!["", "charts", "timeline"].includes(tab)}
    >
      <nav class="tabs" aria-label="Views of the object">
        {tabs.map(({ id, title }) => (
          <Link key={id} to={objectPath(target, id)} current={id === tab}>
            {title}
          </Link>
        ))}
      </nav>
      {tab === "charts" && (
        <div class="toolbar">
          <RangeSelect />
        </div>
      )}
      {tabs.find(({ id }) => id === tab)?.view ??
        (map.data ? <Notice icon="lock" title="This view is not available" /> : <Waiting error={map.error} />)}
    </Page>
  );
}

function Related({ id, ...source }: { id: "pods" | "events"; namespace: string; labels?: string; fields?: string }) {
  const kind = useAccess().kind(id);
  const [chosen, choose] = useState("");
  const sort = chosen || (id === "events" ? "Last Seen" : "");
  const empty = id === "events" ? "No recent events" : "No pods";
  return (
    <div class="card">{kind && <LiveTable kind={kind} {...source} sort={sort} onSort={choose} hide={["Object"]} empty={empty} />}</div>
  );
}
