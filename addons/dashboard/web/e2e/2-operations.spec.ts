import { expect } from "@playwright/test";
import { audit, button, card, confirm, kubectl, markup, tab, test } from "./harness";

test("the timeline shows a change and undoes it", async ({ page, visit }) => {
  const set = (text: string) => kubectl("-n", "drafts", "patch", "configmap", "motto", "-p", JSON.stringify({ data: { text } }));
  kubectl("create", "namespace", "drafts");
  kubectl("-n", "drafts", "create", "configmap", "motto", "--from-literal=text=first");
  set(markup("change"));
  await visit("/k/configmaps/drafts/motto");
  await tab(page, "Timeline").click();
  const change = card(page, "Changes")
    .getByRole("listitem")
    .filter({ hasText: `+ ${markup("change")}` });
  const dialog = page.getByRole("dialog");
  await change.getByRole("button").click();
  await expect(card(page, "Plan").locator(".added")).toHaveText("+ first");
  set("meanwhile");
  await dialog.getByRole("button", { name: "Undo" }).click();
  await expect(page.getByRole("alert")).toContainText("The plan has changed");
  await audit(page, "undo");
  await confirm(page, "Cancel");
  const undo = async () => {
    await dialog.getByRole("button", { name: "Undo" }).click();
    await expect(dialog).toContainText("The change is undone");
    await confirm(page, "Close");
    expect(kubectl("-n", "drafts", "get", "configmap", "motto", "-o", "jsonpath={.data.text}")).toBe("first");
  };
  await change.getByRole("button").click();
  await undo();

  kubectl("delete", "namespace", "drafts");
  await visit("/timeline");
  const deletion = page.getByRole("listitem").filter({ hasText: "Namespace drafts deleted" });
  await deletion.getByText("by controllers").click();
  await expect(deletion.getByRole("link", { name: "ConfigMap drafts/motto" })).toBeVisible();
  await deletion.getByRole("button").click();
  await expect(card(page, "Plan")).toContainText("Create ConfigMap drafts/motto");
  await undo();
  await expect(card(page, "Changes")).toContainText(/drafts created by \S+ \(xebec-undo\)/);
  await expect(deletion).toBeVisible(); // An undo that was interrupted is repeated from here.
  await audit(page, "timeline");
});

test("a finding shows its change", async ({ page, visit }) => {
  const change = { summary: "alice updated deployment/web.", fields: [markup("field")], undo: "xebec undo deployment/web --before 7" };
  const findings = [{ code: "Test", severity: "error", certain: true, cause: "It crashes.", affectedCount: 0, change }];
  await page.route("**/api/problems*", (route) => route.fulfill({ json: { summary: "1 problem", findings } }));
  await visit("/");
  await expect(card(page, "Problems")).toContainText(change.summary + markup("field") + change.undo);
  await audit(page, "finding");
});

test("create from YAML, and delete several rows", async ({ page, visit }) => {
  await visit("/create?ns=markup");
  const documents = ["bulk-a", "bulk-b", "bulk-c", "page"].map((name) => `apiVersion: v1\nkind: ConfigMap\nmetadata: {name: ${name}}`);
  await page.getByRole("textbox", { name: "YAML" }).fill(documents.join("\n---\n"));
  await button(page, "Create").click();
  await expect(page.locator("tbody tr")).toHaveText([/Created/, /Created/, /Created/, /already exists/]);
  await audit(page, "create");

  await visit("/k/configmaps?ns=markup&q=bulk");
  await page.getByLabel("Select all").check();
  await page.getByLabel("Select bulk-c").uncheck();
  await button(page, "Delete").click();
  kubectl("-n", "markup", "delete", "configmap", "bulk-a");
  kubectl("-n", "markup", "create", "configmap", "bulk-a");
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await expect(page.getByRole("alert")).toContainText("bulk-a was deleted and created again");
  await audit(page, "bulk");
  await confirm(page, "Cancel");
  await expect(page.locator("tbody td:first-child")).toHaveText(["bulk-a", "bulk-c"]);
});

test("actions of a CronJob, a claim and an autoscaled Deployment", async ({ page, visit }) => {
  await visit("/k/cronjobs.batch/markup/report");
  for (const action of ["Suspend", "Resume", "Run"]) {
    await button(page, action).click();
    await confirm(page, action);
  }
  await expect(card(page, "Map").getByRole("link", { name: /^Job.*report-manual/ })).toBeVisible();

  await visit("/k/persistentvolumeclaims/markup/data");
  await button(page, "Back up").click();
  await confirm(page, "Back up");
  await expect(card(page, "Table of VolumeBackups").getByRole("link", { name: /^data-/ })).toBeVisible();

  await visit("/k/deployments.apps/markup/talker");
  await expect(card(page, "Containers")).toContainText("memory 64Mi");
  await expect(card(page, "Map")).toContainText("single");
  await button(page, "Scale").click();
  await expect(page.getByRole("dialog")).toContainText("The autoscaler single");
});

test("usage, alerts, scrape targets and Helm releases", async ({ page, visit }) => {
  await visit("/k/pods?ns=markup");
  const agent = page.getByRole("row", { name: "talker-agent" }).first();
  await expect(agent).toContainText(/\dm\d+Mi/);
  await expect(agent.locator(".status.pending")).toHaveText("Running");

  await page.getByRole("link", { name: "Alerts" }).click();
  await expect(card(page, "Alerts")).toContainText(markup("summary"));
  await expect(agent).toContainText(/down.*refused/);
  await audit(page, "alerts");

  await page.getByRole("link", { name: "Helm releases" }).click();
  await expect(page.getByRole("row", { name: "blog markup 3 deployed" })).toBeVisible();
  await audit(page, "releases");
});
