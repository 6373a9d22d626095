import { expect } from "@playwright/test";
import { audit, button, card, confirm, heading, kubectl, markup, tab, test } from "./harness";

test("lists are live, sorted, filtered and in the URL", async ({ page, visit }) => {
  await visit("/kinds?ns=markup");
  await audit(page, "kinds");
  await page.getByRole("link", { name: "Widgets" }).click();
  const names = page.locator("tbody td:first-child");
  await expect(names).toHaveText(["first", "second"]);
  await button(page, "Size").click();
  await expect(page.getByRole("columnheader", { name: "Size" })).toHaveAttribute("aria-sort", "ascending");
  await button(page, "Size").click();
  await expect(names).toHaveText(["second", "first"]);
  kubectl("-n", "markup", "patch", "widget", "first", "--type=merge", "-p", '{"spec":{"size":11}}');
  await expect(names).toHaveText(["first", "second"]);
  await page.getByLabel("Filter").fill("!first");
  await page.reload();
  await expect(names).toHaveText(["second"]);

  await page.getByRole("link", { name: "second" }).click();
  await button(page, "Delete").click();
  await confirm(page, "Delete");
  await expect(names).toHaveText(["first"]);

  await visit("/k/clusterroles.rbac.authorization.k8s.io");
  await expect(names.first()).toHaveText("admin");
  await card(page, "Table of ClusterRoles").press("End");
  const rows = await page.getByRole("table").getAttribute("aria-rowcount");
  await expect(page.locator(`tr[aria-rowindex="${rows}"]`)).toBeInViewport();
});

test("the keyboard, the dark theme and a narrow screen", async ({ page, visit }) => {
  await visit("/k/pods");
  await expect(page.getByRole("link", { name: /^talker/ }).first()).toBeVisible();
  await audit(page, "pods");
  await page.keyboard.press("/");
  await page.getByRole("combobox", { name: "Search" }).fill("deployment talker");
  await expect(page.getByRole("dialog").getByRole("option").first()).toContainText("Deployment in markup");
  await audit(page, "search");
  await page.keyboard.press("Enter");
  await expect(heading(page)).toHaveText("talker");

  await button(page, "Switch between light and dark").click();
  await expect(page.locator("body")).toHaveCSS("background-color", "rgb(14, 18, 23)");
  await page.setViewportSize({ width: 390, height: 850 });
  await button(page, "Menu").click();
  await page.getByRole("link", { name: "Overview" }).click();
  await audit(page, "dark-and-narrow");
  expect(await page.getByRole("main").evaluate((main) => main.scrollWidth)).toBeLessThanOrEqual(390);
});

test("markup stays text", async ({ page, visit }) => {
  const shows = async (...places: string[]) => {
    for (const place of places) await expect(page.getByRole("main")).toContainText(markup(place));
    await expect(page.locator("img:not(.logo)")).toHaveCount(0);
  };
  await visit("/k/configmaps/markup/page");
  await shows("annotation", "data");
  await tab(page, "YAML").click();
  await expect(page.getByRole("textbox", { name: "YAML" })).toBeVisible();
  await shows("annotation", "data");
  await visit("/k/events?ns=markup");
  await shows("reason", "event");
  await visit("/k/widgets.dashboard.test?ns=markup");
  await shows("column", "cell");
  await page.getByRole("link", { name: "first" }).click();
  await shows("condition", "cell");
  await visit("/k/roles.rbac.authorization.k8s.io?ns=markup");
  await page.getByRole("link", { name: markup("name") }).click();
  await expect(heading(page)).toHaveText(markup("name"));
  await button(page, "Delete").click();
  await shows("name");
  await visit(`/k/roles.rbac.authorization.k8s.io?ns=markup&q=${encodeURIComponent(markup("url"))}`);
  await shows("url");
});

test("a Secret's value reaches the browser only when asked for", async ({ page, visit }) => {
  const received: Promise<string>[] = [];
  page.on("response", (response) => response.url().includes("/api/") && received.push(response.text().catch(() => "")));
  page.on("websocket", (socket) => socket.on("framereceived", ({ payload }) => received.push(Promise.resolve(String(payload)))));
  await visit("/k/secrets?ns=markup");
  await page.getByRole("link", { name: "database" }).click();
  await tab(page, "YAML").click();
  await expect(page.getByRole("textbox", { name: "YAML" })).toContainText("password: (hidden)");
  await tab(page, "Summary").click();
  await audit(page, "secret");
  const traffic = (await Promise.all(received)).join();
  expect(traffic).toContain("(hidden)");
  expect(traffic).not.toContain("alert('secret')");
  expect(traffic).not.toContain(btoa(markup("secret")));

  await button(page, "Reveal password").click();
  await expect(card(page, "Data")).toContainText(markup("secret"));
});
