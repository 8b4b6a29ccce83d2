/** The Load view: charts of this member's throughput, latency and resource use. */
import type { VNode } from 'preact';
import { machinesOf, ownName } from '../live/machines.ts';
import { Chart } from '../parts/chart.tsx';
import { useLive } from '../parts/hooks.ts';
import { short, size, time } from '../text/format.ts';

const perSecond = (value: number): string => `${short(value)}/s`;
const bytesPerSecond = (value: number): string => `${size(value)}/s`;
const percent = (value: number): string => `${Math.round(100 * value)}%`;

export function LoadView(): VNode {
  const { latest, moments } = useLive();
  if (latest === undefined || moments.length === 0) return <p class="empty">Collecting the first samples…</p>;
  return (
    <>
      <p class="lead">
        Metrics of {ownName(machinesOf(latest))} since this page was opened, up to the last 15 minutes.
      </p>
      <div class="charts">
        <Chart
          title="Throughput"
          moments={moments}
          format={perSecond}
          lines={[
            { figure: 'reads', label: 'Reads' },
            { figure: 'writes', label: 'Writes' },
            { figure: 'events', label: 'Watch events' },
          ]}
        />
        <Chart
          title="Latency"
          moments={moments}
          format={time}
          lines={[
            { figure: 'readSlowest', label: 'Read p99' },
            { figure: 'writeSlowest', label: 'Write p99' },
            { figure: 'writeMedian', label: 'Write p50' },
          ]}
        />
        <Chart
          title="Disk operations"
          moments={moments}
          format={perSecond}
          lines={[
            { figure: 'syncs', label: 'WAL fsync' },
            { figure: 'commits', label: 'Backend commit' },
          ]}
        />
        <Chart
          title="Disk and event loop latency (p99)"
          moments={moments}
          format={time}
          lines={[
            { figure: 'syncSlowest', label: 'WAL fsync' },
            { figure: 'commitSlowest', label: 'Backend commit' },
            { figure: 'loopSlowest', label: 'Event loop delay' },
          ]}
        />
        <Chart
          title="Client traffic"
          moments={moments}
          format={bytesPerSecond}
          isBytes
          lines={[
            { figure: 'receivedBytes', label: 'Received' },
            { figure: 'sentBytes', label: 'Sent' },
          ]}
        />
        <Chart
          title="CPU (% of one core)"
          moments={moments}
          format={percent}
          lines={[{ figure: 'processor', label: 'Usage' }]}
        />
        <Chart
          title="Memory"
          moments={moments}
          format={size}
          isBytes
          lines={[{ figure: 'memoryBytes', label: 'Resident' }]}
        />
      </div>
    </>
  );
}
