import { expect } from "@playwright/test";
import { audit, button, card, heading, kubectl, tab, test } from "./harness";

const origin = "https://dashboard.test";

test("through an Ingress, a user who may view one namespace sees nothing else", async ({ page, context }) => {
  // The pod and the ingress proxy may still be starting. After a failure the probe navigates to an
  // error page, and closing it then could hang.
  const probe = await context.newPage();
  await expect(async () => {
    const response = await probe.goto(`${origin}/healthz`);
    expect(response?.status()).toBe(200);
  }).toPass();
  await probe.close();
  await page.goto(origin);
  await page.getByLabel("Token").fill("wrong");
  await button(page, "Sign in").click();
  await expect(page.getByRole("alert")).toContainText("does not accept these credentials");
  await audit(page, "sign-in");
  await page.getByLabel("Token").fill(kubectl("-n", "shop", "create", "token", "alice"));
  await button(page, "Sign in").click();

  await expect(page.getByLabel("Namespace")).toHaveValue("shop");
  await expect(card(page, "Recent changes")).toContainText("settings");
  await audit(page, "limited");
  await expect(page.locator("body")).not.toContainText(/markup|talker|kube-system|master-1/);
  await expect(page.getByRole("link", { name: /^(Deploy|Nodes|Namespaces|Secrets|Store|Helm releases|Create from YAML)$/ })).toHaveCount(0);

  await page.getByRole("link", { name: "Timeline" }).click();
  await expect(card(page, "Changes")).toContainText("ConfigMap settings created");
  await expect(card(page, "Changes")).not.toContainText(/markup|RoleBinding|Undo/);

  await page.getByRole("link", { name: "ConfigMaps" }).click();
  await page.getByRole("link", { name: "settings" }).click();
  await expect(heading(page)).toHaveText("settings");
  await tab(page, "YAML").click();
  await expect(page.getByText("You may read this object but not change it.")).toBeVisible();
  await expect(page.getByRole("button", { name: /Delete|Review/ })).toHaveCount(0);

  await button(page, "Search").click();
  await page.getByRole("combobox", { name: "Search" }).fill("talker");
  await expect(page.getByText("Nothing found.")).toBeVisible();

  for (const path of ["/k/pods?ns=markup", "/k/secrets/markup/database", "/k/nodes", "/store", "/releases?ns=shop", "/logs?ns=markup"]) {
    await page.goto(origin + path);
    await expect(page.getByText("You do not have permission to see this")).toBeVisible();
  }
  await audit(page, "forbidden");
});
