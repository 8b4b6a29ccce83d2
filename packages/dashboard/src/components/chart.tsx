/** A line chart of up to 15 minutes, with the latest values in its legend. */
import type { VNode } from 'preact';
import { retentionMs } from '../live/poll.ts';
import type { DataPoint, Series } from '../live/statistics.ts';
import { clock } from '../text/format.ts';

interface Line {
  readonly series: Series;
  readonly label: string;
}

interface ChartProps {
  readonly title: string;
  readonly lines: readonly Line[];
  readonly points: readonly DataPoint[];
  readonly format: (value: number) => string;
  /** Scales the axis in powers of 1,024. */
  readonly isBytes?: boolean;
}

const [width, height] = [600, 120];
/** Candidate time spans in minutes. A chart uses the shortest one that fits its points. */
const spans: readonly number[] = [1, 2, 5, 10];
/** A line is interrupted where its points are further apart than this. */
const gapMs = 10_000;

export function Chart({ title, lines, points, format, isBytes = false }: ChartProps): VNode {
  const endMs = points.at(-1)?.at.getTime() ?? 0;
  const startMs = points[0]?.at.getTime() ?? 0;
  const minutes = spans.find((span) => 60_000 * span >= endMs - startMs) ?? retentionMs / 60_000;
  const highest = Math.max(...points.flatMap((point) => lines.map(({ series }) => point[series] ?? 0)));
  const unit = isBytes ? 1_024 ** Math.floor(Math.log2(Math.max(1, highest)) / 10) : 1;
  const top = unit * niceAbove(highest / unit);
  return (
    <figure class="chart">
      <figcaption>{title}</figcaption>
      <ul class="legend">
        {lines.map(({ series, label }, i) => {
          const last = points.at(-1)?.[series];
          return (
            <li key={series}>
              <svg class={`line-${i}`} viewBox="0 0 16 4" aria-hidden="true">
                <path d="M0 2H16" />
              </svg>
              {label} <b>{last === undefined ? '–' : format(last)}</b>
            </li>
          );
        })}
      </ul>
      <div class="plot" aria-hidden="true">
        <span class="highest">{format(top)}</span>
        <svg viewBox={`0 0 ${width} ${height}`} preserveAspectRatio="none" aria-hidden="true">
          <path class="grid" d={`M0 0.5H${width}M0 ${height / 2}H${width}M0 ${height - 0.5}H${width}`} />
          {lines.map(({ series }, i) => (
            <path
              key={series}
              class={`line-${i}`}
              d={pathOf(points, series, { endMs, spanMs: 60_000 * minutes, top })}
            />
          ))}
        </svg>
        <span class="times">
          <span>{clock(new Date(endMs - 60_000 * minutes))}</span>
          <span>{clock(new Date(endMs))}</span>
        </span>
      </div>
    </figure>
  );
}

interface Scale {
  readonly endMs: number;
  readonly spanMs: number;
  readonly top: number;
}

function pathOf(points: readonly DataPoint[], series: Series, { endMs, spanMs, top }: Scale): string {
  let lastMs = 0;
  return points
    .map((point) => {
      const value = point[series];
      if (value === undefined) return '';
      const atMs = point.at.getTime();
      const verb = atMs - lastMs > gapMs ? 'M' : 'L';
      lastMs = atMs;
      const x = width * (1 - (endMs - atMs) / spanMs);
      return `${verb}${x.toFixed(1)} ${(height - 1 - ((height - 2) * value) / top).toFixed(1)}`;
    })
    .join('');
}

/** Rounds up to 1, 2, 3 or 5 times a power of ten. */
function niceAbove(value: number): number {
  if (value <= 0) return 1;
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 3, 5, 10].map((factor) => factor * power).find((limit) => limit >= value) ?? value;
}
