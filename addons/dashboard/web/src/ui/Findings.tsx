import { useAccess } from "../access";
import type { Finding, Report, Subject } from "../api/types";
import { integer } from "../format";
import { inCluster, objectPath, useLocation } from "../router";
import { Icon } from "./Icon";
import { Command, ObjectLink } from "./values";

const maxAffected = 4;

/** The answer of `xebec why`. An object that is not ready gets no green mark, even if nothing is wrong yet. */
export function Findings({ report, notReady }: { report: Report; notReady?: boolean }) {
  return (
    <>
      {report.findings?.length ? (
        <ul class="rows">
          {report.findings.map((finding) => (
            <FindingItem key={finding.code + finding.cause + finding.object?.namespace} finding={finding} />
          ))}
        </ul>
      ) : (
        <p class={notReady ? "finding" : "finding good"}>
          <Icon name={notReady ? "clock" : "check"} />
          {report.summary}
        </p>
      )}
      {report.notChecked && (
        <details class="card-foot">
          <summary>Some things could not be checked</summary>
          {report.notChecked.map((what) => (
            <p key={what}>{what}</p>
          ))}
        </details>
      )}
    </>
  );
}

function FindingItem({ finding }: { finding: Finding }) {
  const affected = (finding.affected ?? []).slice(0, maxAffected);
  const more = finding.affectedCount - affected.length;
  const { object, change } = finding;
  const subjects =
    object && !affected.some((other) => other.kind === object.kind && other.name === object.name) ? [object, ...affected] : affected;
  return (
    <li class={`finding ${finding.severity === "error" ? "bad" : "pending"}`}>
      <Icon name={finding.severity === "error" ? "error" : "alert"} />
      <div class="stack tight">
        <strong>
          {finding.cause} {!finding.certain && <span class="tag">cause not confirmed</span>}
        </strong>
        {finding.evidence?.map((line) => (
          <p key={line} class="muted">
            {line}
          </p>
        ))}
        <div class="subjects">
          {subjects.map((subject) => (
            <SubjectLink key={`${subject.kind}/${subject.namespace}/${subject.name}`} subject={subject} cluster={finding.cluster} />
          ))}
          {more > 0 && <span class="muted">and {integer(more)} more</span>}
        </div>
        {finding.next && <Command text={finding.next} />}
        {change && (
          <>
            <p>{change.summary}</p>
            {change.fields && <pre class="muted">{change.fields.join("\n")}</pre>}
            {change.undo && <Command text={change.undo} />}
          </>
        )}
      </div>
    </li>
  );
}

function SubjectLink({ subject, cluster }: { subject: Subject; cluster?: string }) {
  const { namespace } = useLocation();
  const kind = useAccess().kinds.find((k) => k.kind === subject.kind && k.group === (subject.group ?? ""));
  if (cluster && kind) {
    return <a href={inCluster(cluster, objectPath({ ...subject, kind: kind.id }))}>{`${subject.kind.toLowerCase()}/${subject.name}`}</a>;
  }
  return <ObjectLink target={{ ...subject, kind: kind?.id ?? subject.kind }} qualified={subject.namespace !== namespace} />;
}
