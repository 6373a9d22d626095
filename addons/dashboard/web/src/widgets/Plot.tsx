import { useLayoutEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import type { ChartData } from "../api/types";
import { type Unit, units } from "../format";

// A canvas cannot use the style sheet's colors. These work on the light and on the dark background.
const palette = ["#1c93b8", "#e08a1e", "#8a6fe0", "#2fa36b", "#dc5b7c", "#8b949e", "#b39b1a", "#4f7fe8"];
const axis = { stroke: "#7d8896", font: "11px system-ui, sans-serif", grid: { stroke: "#8b949e26", width: 1 }, ticks: { show: false } };

function nameOf({ __name__: name = "", ...labels }: Record<string, string>, full?: boolean) {
  const pairs = Object.entries(labels);
  if (!full) return Object.values(labels).join(" ") || "all";
  return `${name}{${pairs.map(([key, value]) => `${key}="${value}"`).join(", ")}}`;
}

function columnsOf({ start, step, points, series }: ChartData): uPlot.AlignedData {
  const times = Array.from({ length: points }, (_, i) => start + i * step);
  const values = series.map((one) => {
    const column: (number | null)[] = times.map(() => null);
    for (const [time, value] of one.values ?? []) {
      if (Number.isFinite(Number(value))) column[Math.round((time - start) / step)] = Number(value);
    }
    return column;
  });
  return [times, ...values];
}

const tick = (seconds: number, step: number) =>
  new Date(seconds * 1000).toLocaleString(
    "en-GB",
    step >= 86400 ? { day: "numeric", month: "short" } : { hour: "2-digit", minute: "2-digit" },
  );

export function Plot({ data, unit, large }: { data: ChartData; unit: Unit; large?: boolean }) {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const names = JSON.stringify(data.series.map((one) => [nameOf(one.metric, large), "threshold" in one.metric]));
  useLayoutEffect(() => {
    const element = box.current;
    if (!element) return;
    const format = units[unit];
    const labels: [label: string, dashed: boolean][] = JSON.parse(names);
    const size = () => ({ width: element.clientWidth, height: large ? 360 : 170 });
    // Without the pointer over the chart, the legend shows each series' latest value.
    const latest = (self: uPlot, series: number) => Array.from(self.data[series] ?? []).findLast((value) => value != null);
    const chart = new uPlot(
      {
        ...size(),
        cursor: { y: false, drag: { x: false } },
        scales: { y: { range: (_, min, max) => [Math.min(0, min), max > 0 ? max * 1.1 : 1] } },
        axes: [
          { ...axis, size: 28, space: 80, values: (_, times, _axis, _space, step) => times.map((time) => tick(time, step)) },
          { ...axis, size: 72, values: (_, values) => values.map(format) },
        ],
        series: [
          { label: "Time", value: (_, time) => (time == null ? "latest" : new Date(time * 1000).toLocaleString("sv")) },
          ...labels.map(([label, dashed], i): uPlot.Series => {
            const color = palette[i % palette.length];
            return {
              label,
              stroke: color,
              width: 1.5,
              dash: dashed ? [6, 4] : undefined,
              fill: labels.length < 4 && !dashed ? `${color}14` : undefined,
              value(self, value, series, index) {
                const shown = index == null ? latest(self, series) : value;
                return shown == null ? "–" : format(shown);
              },
            };
          }),
        ],
      },
      [[], ...labels.map(() => [])],
      element,
    );
    plot.current = chart;
    const resizes = new ResizeObserver(() => element.clientWidth !== chart.width && chart.setSize(size()));
    resizes.observe(element);
    return () => {
      resizes.disconnect();
      chart.destroy();
    };
  }, [names, unit, large]);
  useLayoutEffect(() => plot.current?.setData(columnsOf(data)), [data]);
  return <div ref={box} class={large ? "plot large" : "plot"} />;
}
