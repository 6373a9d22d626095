import { usePoll } from "../api/poll";
import type { Listing, Release } from "../api/types";
import { useLocation } from "../router";
import { ListingTable, Page } from "../ui/layout";
import { Age, Status } from "../ui/values";

export function Releases() {
  const { namespace } = useLocation();
  const releases = usePoll<Listing<Release>>("releases", { namespace }, 10);
  return (
    <Page title="Helm releases" beside={<span class="muted">{namespace}</span>}>
      <div class="card">
        <ListingTable
          value={releases}
          noun="Helm releases"
          head={["Name", "Namespace", "Revision", "Status", "Updated"]}
          cells={({ status, ...release }) => [
            release.name,
            release.namespace,
            release.revision,
            <Status key="status" tone={status === "deployed" ? "good" : status === "failed" ? "bad" : "pending"}>
              {status}
            </Status>,
            <Age key="age" time={release.updated} suffix=" ago" />,
          ]}
        />
      </div>
    </Page>
  );
}
