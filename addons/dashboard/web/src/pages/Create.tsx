import { useState } from "preact/hooks";
import { post } from "../api/client";
import { useTask } from "../api/poll";
import type { Creation } from "../api/types";
import { useLocation } from "../router";
import { Card, Page, SimpleTable } from "../ui/layout";
import { ErrorText } from "../ui/states";
import { ObjectLink, Status } from "../ui/values";
import { YamlEditor } from "./object/Yaml";

export function Create() {
  const namespace = useLocation().namespace || "default";
  const [yaml, setYaml] = useState("");
  const [results, setResults] = useState<Creation[]>();
  const task = useTask();
  const create = async () => {
    setResults(undefined);
    setResults(await post<Creation[]>("create", { namespace, yaml }));
  };
  return (
    <Page title="Create from YAML" fill>
      <div class="toolbar">
        <span class="muted grow">Separate objects with ---. Those that name no namespace are created in {namespace}.</span>
        <button type="button" class="primary" disabled={!yaml || task.busy} onClick={() => task.run(create)}>
          Create
        </button>
      </div>
      <ErrorText error={task.error} />
      <div class="card grow editors">
        <YamlEditor label="YAML" text={yaml} readOnly={false} onChange={setYaml} />
      </div>
      {results && (
        <Card title="Results">
          <SimpleTable
            label="Table of results"
            head={["Object", "Result", "Reason"]}
            rows={results.map(({ error, ...target }, i) => [
              String(i),
              <ObjectLink key="object" target={target} qualified />,
              <Status key="result" tone={error ? "bad" : "good"}>
                {error ? "Failed" : "Created"}
              </Status>,
              <span key="reason" class="prose">
                {error}
              </span>,
            ])}
          />
        </Card>
      )}
    </Page>
  );
}
