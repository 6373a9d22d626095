import { useEffect, useState } from "preact/hooks";
import { AccessContext, useAccessOf } from "./access";
import { hasSession, member, onSessionChange } from "./api/client";
import { usePoll } from "./api/poll";
import type { User } from "./api/types";
import { AlertsPage } from "./pages/Alerts";
import { Clusters } from "./pages/Clusters";
import { Create } from "./pages/Create";
import { Deploy } from "./pages/Deploy";
import { Kinds } from "./pages/Kinds";
import { List } from "./pages/List";
import { LogSearch } from "./pages/LogSearch";
import { Overview } from "./pages/Overview";
import { ObjectPage } from "./pages/object/ObjectPage";
import { Query } from "./pages/Query";
import { Releases } from "./pages/Releases";
import { Store } from "./pages/Store";
import { TimelinePage } from "./pages/Timeline";
import { inCluster, setParams, useLocation } from "./router";
import { Shell } from "./shell/Shell";
import { hasCredentialsInURL, SignIn } from "./shell/SignIn";
import { Page } from "./ui/layout";
import { Notice, Waiting } from "./ui/states";

export function App() {
  const isSignedIn = () => hasSession() && !hasCredentialsInURL();
  const [signedIn, setSignedIn] = useState(isSignedIn);
  useEffect(() => onSessionChange(() => setSignedIn(hasSession())), []);
  return signedIn ? <SignedIn /> : <SignIn />;
}

function SignedIn() {
  const { namespace, segments } = useLocation();
  // This poll also notices when the dashboard's server or the session is gone.
  const user = usePoll<User>("user", {}, 5);
  const { access, error } = useAccessOf(namespace);

  // A user who may not look across namespaces starts in their own.
  const confined = access && !namespace && !access.can("list", "pods") && !access.can("list", "namespaces");
  const home = confined && user.data && (user.data.namespace || "default");
  useEffect(() => {
    if (home) setParams({ ns: home });
  }, [home]);

  if (!user.data || !access || confined) {
    return (
      <main class="centered">
        <Waiting error={user.error ?? error} />
        {member && (user.error ?? error) && <a href={inCluster("", "/clusters")}>Back to the hub</a>}
      </main>
    );
  }
  return (
    <AccessContext.Provider value={access}>
      <Shell user={user.data}>{route(segments)}</Shell>
    </AccessContext.Provider>
  );
}

function route([first = "", kind, namespace, name, tab = ""]: string[]) {
  if (first === "k" && kind && namespace && name) {
    return (
      <ObjectPage key={`${kind}/${namespace}/${name}`} target={{ kind, namespace: namespace === "-" ? "" : namespace, name }} tab={tab} />
    );
  }
  if (first === "k" && kind) return <List key={kind} id={kind} />;
  switch (first) {
    case "":
      return <Overview />;
    case "kinds":
      return <Kinds />;
    case "clusters":
      return <Clusters />;
    case "store":
      return <Store />;
    case "logs":
      return <LogSearch />;
    case "query":
      return <Query />;
    case "deploy":
      return <Deploy />;
    case "create":
      return <Create />;
    case "timeline":
      return <TimelinePage />;
    case "alerts":
      return <AlertsPage />;
    case "releases":
      return <Releases />;
  }
  return (
    <Page title="Not found">
      <Notice icon="search" title="There is no page at this address" />
    </Page>
  );
}
