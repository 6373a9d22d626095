import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { AxeBuilder } from "@axe-core/playwright";
import { test as base, expect, type Page } from "@playwright/test";

export function env(name: string) {
  const value = process.env[name];
  if (!value) throw new Error(`${name} is not set: run these tests with make test-dashboard`);
  return value;
}

export const kubectl = (...args: string[]) => execFileSync(env("XEBEC_PROGRAM"), ["kubectl", ...args], { encoding: "utf8" }).trim();

export interface Dashboard {
  origin: string;
  /** Presses Enter, and returns the link that the command prints. */
  newLink(): Promise<string>;
  stop(): Promise<void>;
}

/** Runs `xebec dashboard`. */
export async function startDashboard(kubeconfig: string): Promise<Dashboard> {
  const child = spawn(env("XEBEC_PROGRAM"), ["dashboard", "--open=false", "--kubeconfig", kubeconfig], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  const exited = once(child, "exit");
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const readLink = async (): Promise<string> => {
    const { value, done } = await lines.next();
    if (done) throw new Error("xebec dashboard has exited");
    return value.match(/http:\S+/)?.[0] ?? readLink();
  };
  return {
    origin: new URL(await readLink()).origin,
    newLink() {
      child.stdin.write("\n");
      return readLink();
    },
    async stop() {
      child.kill("SIGINT");
      expect(await exited).toEqual([0, null]);
    },
  };
}

export async function signIn(page: Page, dashboard: Dashboard) {
  await page.goto(await dashboard.newLink());
  await expect(heading(page)).toHaveText("Overview");
}

export const test = base.extend<{ visit: (path: string) => Promise<unknown> }, { dashboard: Dashboard }>({
  dashboard: [
    // biome-ignore lint/correctness/noEmptyPattern: Playwright reads a fixture's dependencies from this pattern
    async ({}, provide) => {
      const dashboard = await startDashboard(env("XEBEC_DASHBOARD_KUBECONFIG"));
      await provide(dashboard);
      await dashboard.stop();
    },
    { scope: "worker" },
  ],
  // Any test fails if a script throws, markup runs, the content security policy is violated, or
  // something is loaded from another host.
  async page({ page }, provide) {
    const faults: string[] = [];
    page.on("pageerror", (error) => faults.push(error.stack ?? error.message));
    page.on("dialog", (dialog) => {
      faults.push(`${dialog.type()} dialog: ${dialog.message()}`);
      dialog.accept();
    });
    page.on(
      "console",
      (message) => /Content Security Policy|Trusted(HTML|Script|Type)/.test(message.text()) && faults.push(message.text()),
    );
    page.on("request", (request) => /^(127\.0\.0\.1|dashboard\.test)$/.test(new URL(request.url()).hostname) || faults.push(request.url()));
    await provide(page);
    if (test.info().status !== "passed") console.log(`The page at ${page.url()}:\n${await page.getByRole("main").ariaSnapshot()}`);
    expect(faults).toEqual([]);
  },
  /** Opens a path as the administrator. */
  async visit({ page, dashboard }, provide) {
    await signIn(page, dashboard);
    await provide((path) => page.goto(dashboard.origin + path));
  },
});

export const markup = (where: string) => `<img src=x onerror=alert('${where}')>`;

export const heading = (page: Page) => page.getByRole("heading", { level: 1 });
export const card = (page: Page, name: string) => page.getByRole("region", { name, exact: true });
export const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
export const tab = (page: Page, name: string) => page.getByRole("navigation", { name: "Views of the object" }).getByRole("link", { name });
export const confirm = async (page: Page, name: string) => {
  await page.getByRole("dialog").getByRole("button", { name, exact: true }).click();
  await expect(page.getByRole("dialog")).toHaveCount(0);
};

/** Checks the page with axe-core once it has loaded. If asked to, it also saves screenshots. */
export async function audit(page: Page, name: string) {
  await expect(page.getByRole("status", { name: "Loading" })).toHaveCount(0);
  // The page is live. A row that goes away while axe-core looks at it is reported, but not twice.
  await expect(async () => {
    const { violations } = await new AxeBuilder({ page })
      .setLegacyMode()
      .options({ resultTypes: ["violations"], preload: false })
      .analyze();
    const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
    expect(serious.flatMap(({ id, nodes }) => nodes.map((node) => `${name}: ${id}: ${node.html} ${node.failureSummary}`))).toEqual([]);
  }).toPass({ timeout: 180_000 });

  const folder = process.env.XEBEC_SCREENSHOTS;
  const size = page.viewportSize();
  if (!folder || !size) return;
  await page.screenshot({ path: join(folder, `${name}.png`) });
  await page.emulateMedia({ colorScheme: "dark" });
  await page.screenshot({ path: join(folder, `${name}-dark.png`) });
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize({ width: 390, height: 850 });
  await page.screenshot({ path: join(folder, `${name}-narrow.png`) });
  await page.setViewportSize(size);
}
