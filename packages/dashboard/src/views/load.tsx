/** The Load view: charts of this member's throughput, latency and resource use. */
import type { VNode } from 'preact';
import { Chart } from '../components/chart.tsx';
import { useLive } from '../components/hooks.ts';
import { memberStatuses, ownName } from '../live/members.ts';
import { short, size, time } from '../text/format.ts';

const perSecond = (value: number): string => `${short(value)}/s`;
const bytesPerSecond = (value: number): string => `${size(value)}/s`;
const percent = (value: number): string => `${Math.round(100 * value)}%`;

export function LoadView(): VNode {
  const { latest, points } = useLive();
  if (latest === undefined || points.length === 0) return <p class="empty">Collecting the first samples…</p>;
  return (
    <>
      <p class="lead">
        Metrics of {ownName(memberStatuses(latest))} since this page was opened, up to the last 15 minutes.
      </p>
      <div class="charts">
        <Chart
          title="Throughput"
          points={points}
          format={perSecond}
          lines={[
            { series: 'reads', label: 'Reads' },
            { series: 'writes', label: 'Writes' },
            { series: 'events', label: 'Watch events' },
          ]}
        />
        <Chart
          title="Latency"
          points={points}
          format={time}
          lines={[
            { series: 'readP99', label: 'Read p99' },
            { series: 'writeP99', label: 'Write p99' },
            { series: 'writeP50', label: 'Write p50' },
          ]}
        />
        <Chart
          title="Disk operations"
          points={points}
          format={perSecond}
          lines={[
            { series: 'syncs', label: 'WAL fsync' },
            { series: 'commits', label: 'Backend commit' },
          ]}
        />
        <Chart
          title="Disk and event loop latency (p99)"
          points={points}
          format={time}
          lines={[
            { series: 'syncP99', label: 'WAL fsync' },
            { series: 'commitP99', label: 'Backend commit' },
            { series: 'loopP99', label: 'Event loop delay' },
          ]}
        />
        <Chart
          title="Client traffic"
          points={points}
          format={bytesPerSecond}
          isBytes
          lines={[
            { series: 'receivedBytes', label: 'Received' },
            { series: 'sentBytes', label: 'Sent' },
          ]}
        />
        <Chart
          title="CPU (% of one core)"
          points={points}
          format={percent}
          lines={[{ series: 'cpu', label: 'Usage' }]}
        />
        <Chart
          title="Memory"
          points={points}
          format={size}
          isBytes
          lines={[{ series: 'memoryBytes', label: 'Resident' }]}
        />
      </div>
    </>
  );
}
