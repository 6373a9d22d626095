// The files are numbered because the last one takes a master away.
import { expect } from "@playwright/test";
import { audit, button, card, confirm, env, heading, kubectl, tab, test } from "./harness";

test("a link signs in once", async ({ page, browser, dashboard }) => {
  const link = await dashboard.newLink();
  await page.goto(link);
  await expect(heading(page)).toHaveText("Overview");
  expect(page.url()).not.toContain("link");
  expect(await page.context().cookies()).toEqual([]);

  const other = await browser.newPage();
  await other.goto(link);
  await expect(other.getByRole("alert")).toContainText("This link has been used");
  await audit(other, "link-used");
  await other.close();

  // The heading changes before the page loads again, and closing a page that is navigating can hang.
  await Promise.all([page.waitForEvent("load"), button(page, "Sign out").click()]);
  await expect(heading(page)).toHaveText("Sign in to Xebec");
});

test("deploy, break, diagnose and fix an application", async ({ page, visit }) => {
  await visit("/?ns=shop");
  await page.getByRole("link", { name: "Deploy", exact: true }).click();
  await page.getByLabel("Name", { exact: true }).fill("web");
  await page.getByLabel("Image").fill(env("XEBEC_IMAGE"));
  await page.getByLabel("Replicas").fill("2");
  await page.getByLabel("Arguments").fill("hello");
  await page.getByLabel("Port").fill("8080");
  await page.getByLabel("Host name").fill("not a host");
  await button(page, "Create").click();
  await expect(page.getByRole("alert")).toContainText("spec.rules[0].host");
  await audit(page, "deploy");
  await page.getByLabel("Host name").fill("shop.test");
  await button(page, "Create").click();

  const map = card(page, "Map");
  await expect(heading(page)).toHaveText("web");
  await expect(map.getByRole("link", { name: /^Pod Running/ })).toHaveCount(2);
  await expect(map.getByRole("link", { name: /^(Service|Ingress) web/ })).toHaveCount(2);

  kubectl(
    "-n",
    "shop",
    "patch",
    "deployment",
    "web",
    "-p",
    '{"spec":{"template":{"spec":{"containers":[{"name":"web","envFrom":[{"configMapRef":{"name":"setings"}}]}]}}}}',
  );
  await expect(card(page, "Diagnosis").getByRole("listitem").first()).toContainText(/ConfigMap.*setings/);
  await expect(map.getByRole("link", { name: "ConfigMap Missing setings" })).toBeVisible();
  await audit(page, "deployment");
  await page.getByRole("link", { name: "Overview" }).click();
  await page.getByLabel("Namespace").selectOption("");
  await expect(card(page, "Problems")).toContainText(/ConfigMap.*setings/);
  await expect(card(page, "Masters")).toContainText("Tolerates 1 failure");
  await expect(card(page, "Recent changes")).toContainText("Deployment shop/web");
  await audit(page, "overview");

  await card(page, "Recent changes").getByRole("link", { name: "Deployment shop/web" }).click();
  await tab(page, "YAML").click();
  await page.locator(".cm-line", { hasText: "name: setings" }).click();
  await page.keyboard.press("End");
  for (const _ of "ings") await page.keyboard.press("Backspace");
  await page.keyboard.type("tings");
  await audit(page, "editor");
  await button(page, "Review changes").click();
  await expect(card(page, "Diff").locator(".removed")).toHaveText([/name: setings/]);
  await expect(card(page, "Diff").locator(".added")).toHaveText([/name: settings/]);
  await audit(page, "diff");
  await confirm(page, "Apply");
  await tab(page, "Summary").click();
  await expect(map.getByRole("link", { name: "ConfigMap settings" })).toBeVisible();
  await expect(card(page, "Diagnosis").locator(".good")).toBeVisible();

  await tab(page, "Events").click();
  await expect(page.getByRole("cell", { name: "ScalingReplicaSet" }).first()).toBeVisible();
  await button(page, "Scale").click();
  await page.getByLabel("Replicas").fill("1");
  await confirm(page, "Scale");
  await tab(page, "Pods").click();
  await expect(page.getByText("1 Pod", { exact: true })).toBeVisible();
  await button(page, "Roll back").click();
  await page.getByLabel("Revision 1").check();
  await audit(page, "rollback");
  await confirm(page, "Roll back");
  expect(kubectl("-n", "shop", "get", "deployment", "web", "-o", "jsonpath={.spec.template}")).not.toContain("envFrom");
});

test("logs and a terminal", async ({ page, visit }) => {
  await visit("/k/deployments.apps/markup/talker");
  await expect(card(page, "Map").getByRole("link", { name: /^Pod Running/ })).toBeVisible();
  await tab(page, "Logs").click();
  await expect(page.getByRole("log").locator(".text")).toHaveText(["<img src=x onerror=alert('log')>", "red and plain"]);
  await audit(page, "log");

  await tab(page, "Terminal").click();
  await button(page, "Open a shell").click();
  const screen = page.locator(".xterm-rows");
  await expect(screen).toContainText("#");
  await page.keyboard.type("echo $((6 * 7)) $LINE\n");
  await expect(screen).toContainText("42 <img src=x onerror=alert('log')>");
  await expect(async () => {
    await page.keyboard.type("stty size\n");
    await expect(screen).toContainText(/\d\d 1\d\d/, { timeout: 1000 });
  }).toPass();
  await audit(page, "terminal");
  await page.keyboard.type("exit\n");
  await expect(page.getByText("The shell has exited.")).toBeVisible();
});

test("log search", async ({ page, visit }) => {
  await visit("/logs?ns=markup");
  await expect(page.getByRole("log")).toContainText("red and plain");
  await page.getByLabel("Text").fill("ONERROR");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("log").locator(".text")).toHaveText(["<img src=x onerror=alert('log')>"]);
  await audit(page, "log-search");
  await page.getByLabel("until").fill("2020-01-01T10:00:01");
  await expect(page.getByText("0 lines · end of the log")).toBeVisible();
});

test("charts and PromQL", async ({ page, visit }) => {
  await visit("/store?range=15m");
  await expect(card(page, "Keys").locator(".u-legend")).toContainText(env("XEBEC_MASTER"));
  await audit(page, "store");
  await visit("/k/daemonsets.apps/markup/talker-agent/charts?range=15m");
  await expect(card(page, "Memory").locator(".u-legend")).toContainText("talker-agent-");
  await visit("/k/deployments.apps/markup/talker/charts?range=15m");
  await expect(card(page, "Memory").locator(".u-legend")).toContainText(/talker-.*[KM]iB/);
  await expect(card(page, "Memory").locator(".u-legend")).toContainText(/talker limit.*64 MiB/);
  await expect(card(page, "Memory")).not.toContainText("talker-agent");
  await audit(page, "charts");

  await page.getByRole("link", { name: "Metrics" }).click();
  await page.getByLabel("PromQL expression").fill(`label_replace(vector(42), "note", "<img src=x onerror=alert('label')>", "", "")`);
  await button(page, "Run").click();
  await expect(card(page, "Result")).toContainText("1 series");
  // The editor's completions may open at any moment after typing. The URL has the expression.
  await page.reload();
  await expect(card(page, "Result")).toContainText(`{note="<img src=x onerror=alert('label')>"}42`);
  await audit(page, "query");
  await visit("/query?q=sum(");
  await expect(card(page, "Result")).toContainText("parse error");
});
