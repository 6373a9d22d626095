// The Go package test/dashboard starts a cluster and runs these projects: see `make test-dashboard`.
import { execSync } from "node:child_process";
import { defineConfig } from "@playwright/test";

// Nothing here measures time by a limit, so the limits allow for a very slow machine.
const step = 120_000;

export default defineConfig({
  projects: [
    { name: "tests", testMatch: "*.spec.ts" },
    { name: "federation", testMatch: "federation.ts" }, // run by test/upstream/mcs
    { name: "benchmark", testMatch: "benchmark.ts" },
  ],
  workers: 1,
  maxFailures: 3,
  reporter: "list",
  timeout: 5 * step,
  expect: { timeout: step, toPass: { timeout: 2 * step } },
  use: {
    actionTimeout: step,
    navigationTimeout: step,
    viewport: { width: 1360, height: 850 },
    ignoreHTTPSErrors: true, // The Ingress has a self-signed certificate.
    launchOptions: {
      executablePath: process.env.CHROMIUM || execSync("command -v chromium", { encoding: "utf8" }).trim(),
      args: [
        "--disable-gpu",
        "--disable-quic",
        "--no-proxy-server",
        `--host-resolver-rules=MAP dashboard.test ${process.env.XEBEC_INGRESS ?? "~NOTFOUND"}, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`,
      ],
    },
  },
});
