import { type Access, useAccess } from "../access";
import { member, post, setSession } from "../api/client";
import type { User } from "../api/types";
import { plural } from "../format";
import { Link, listPath, useLocation } from "../router";
import { Icon, type IconName, Logo } from "../ui/Icon";
import { toggleTheme } from "./theme";

const sections = {
  Workloads: ["pods", "deployments.apps", "statefulsets.apps", "daemonsets.apps", "jobs.batch", "cronjobs.batch"],
  Network: ["services", "ingresses.networking.k8s.io", "networkpolicies.networking.k8s.io"],
  "Config and storage": ["configmaps", "secrets", "persistentvolumeclaims", "volumebackups.volumes.xebec.io"],
  Cluster: ["nodes", "namespaces", "events"],
};

export function pages(access: Access) {
  const seesMetrics = access.can("list", "pods") || access.can("list", "nodes");
  const all: { path: string; title: string; icon: IconName; allowed: boolean }[] = [
    { path: "/", title: "Overview", icon: "home", allowed: true },
    { path: "/clusters", title: "Clusters", icon: "globe", allowed: Boolean(member || access.kind("placements.federation.xebec.io")) },
    { path: "/timeline", title: "Timeline", icon: "clock", allowed: !member }, // The relay does not pass on the history.
    { path: "/logs", title: "Logs", icon: "lines", allowed: access.can("get", "pods/log") },
    { path: "/query", title: "Metrics", icon: "chart", allowed: seesMetrics },
    { path: "/alerts", title: "Alerts", icon: "bell", allowed: seesMetrics },
    { path: "/releases", title: "Helm releases", icon: "box", allowed: access.can("list", "secrets") },
    { path: "/store", title: "Store", icon: "store", allowed: access.canSeeMasters },
    { path: "/kinds", title: "All kinds", icon: "grid", allowed: true },
    { path: "/create", title: "Create from YAML", icon: "plus", allowed: access.kinds.some(({ id }) => access.can("create", id)) },
  ];
  return all.filter((page) => page.allowed);
}

async function signOut() {
  await post("sign-out", {}).catch(() => undefined); // A server that is gone has no session to end.
  setSession("");
  location.assign("/"); // Drops all that this page has loaded.
}

export function Sidebar({ user }: { user: User }) {
  const { path, segments } = useLocation();
  const access = useAccess();
  return (
    <nav class="sidebar" aria-label="Main">
      <div class="brand">
        <Logo />
        <div>
          <strong>Xebec</strong>
          {member ? (
            <span class="muted"> {member}, read-only</span>
          ) : (
            user.cluster !== "xebec" && <span class="muted"> {user.cluster}</span>
          )}
        </div>
      </div>
      <div class="links">
        {pages(access).map((page) => (
          <Link key={page.path} to={page.path} current={path === page.path}>
            <Icon name={page.icon} />
            {page.title}
          </Link>
        ))}
        {Object.entries(sections).map(([title, ids]) => {
          const kinds = ids.filter((id) => access.can("list", id)).flatMap((id) => access.kind(id) ?? []);
          return kinds.length === 0 ? null : (
            <div key={title}>
              <div class="section-title">{title}</div>
              {kinds.map((kind) => (
                <Link key={kind.id} to={listPath(kind.id)} current={segments[0] === "k" && segments[1] === kind.id}>
                  {plural(kind)}
                </Link>
              ))}
            </div>
          );
        })}
      </div>
      <div class="account">
        <div>
          <span title={user.name}>{user.name.replace("system:serviceaccount:", "")}</span>
          <a class="muted small" href="/assets/licenses.txt">
            Licenses
          </a>
        </div>
        <button type="button" class="quiet" aria-label="Switch between light and dark" title="Light or dark" onClick={toggleTheme}>
          <Icon name="theme" />
        </button>
        <button type="button" class="quiet" aria-label="Sign out" title="Sign out" onClick={signOut}>
          <Icon name="leave" />
        </button>
      </div>
    </nav>
  );
}
