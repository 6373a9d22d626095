import { usePoll } from "../api/poll";
import type { Alert, Listing, Target } from "../api/types";
import { useLocation } from "../router";
import { metricsOff } from "../ui/Chart";
import { Card, ListingTable, Page } from "../ui/layout";
import { Await, Notice } from "../ui/states";
import { Age, Chips, ObjectLink, Status } from "../ui/values";

const maxAlerts = 200;

export function AlertsPage() {
  const { namespace } = useLocation();
  const targets = usePoll<Listing<Target>>("targets", { namespace }, 10);
  return (
    <Page title="Alerts" beside={<span class="muted">{namespace}</span>}>
      <Alerts namespace={namespace} withLabels />
      <Card title="Scrape targets">
        <ListingTable
          value={targets}
          noun="scrape targets"
          head={["Target", "State", "Job", "URL", "Error"]}
          cells={({ labels, health, scrapeUrl, lastError }) => [
            labels.pod ? (
              <ObjectLink key="pod" target={{ kind: "pods", namespace: labels.namespace, name: labels.pod }} qualified={!namespace} />
            ) : (
              labels.instance
            ),
            <Status key="state" tone={health === "up" ? "good" : health === "down" ? "bad" : undefined}>
              {health}
            </Status>,
            labels.job,
            <span key="url" class="prose">
              {scrapeUrl}
            </span>,
            <span key="error" class="prose">
              {lastError}
            </span>,
          ]}
        />
      </Card>
    </Page>
  );
}

export function Alerts({ namespace, withLabels }: { namespace: string; withLabels?: boolean }) {
  const alerts = usePoll<Alert[]>("alerts", { namespace }, 10);
  const item = ({ labels, annotations, state, activeAt }: Alert) => (
    <li key={JSON.stringify(labels)} class="entry">
      <div>
        <Status tone={state === "pending" ? undefined : labels.severity === "critical" ? "bad" : "pending"}>{labels.alertname}</Status>
        <p class="muted">{annotations?.summary}</p>
        {withLabels && <Chips pairs={Object.entries(labels).filter(([name]) => name !== "alertname")} />}
      </div>
      <span class="muted">
        {state} for <Age time={activeAt} />
      </span>
    </li>
  );
  return (
    <Card title="Alerts" aside={alerts.data && alerts.data.length > maxAlerts && `${maxAlerts} of ${alerts.data.length}`}>
      <Await value={alerts} off={metricsOff}>
        {(list) =>
          list.length === 0 ? <Notice icon="bell" title="No alert is firing" /> : <ul class="rows">{list.slice(0, maxAlerts).map(item)}</ul>
        }
      </Await>
    </Card>
  );
}
