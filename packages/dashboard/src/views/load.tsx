/** The Load view: charts of this member's throughput, latency and resource use. */
import type { VNode } from 'preact';
import { machinesOf, ownName } from '../live/machines.ts';
import { Chart } from '../parts/chart.tsx';
import { useLive } from '../parts/hooks.ts';
import { short, size, time } from '../text/format.ts';

const perSecond = (value: number): string => `${short(value)}/s`;
const bytesPerSecond = (value: number): string => `${size(value)}/s`;
const percent = (value: number): string => `${Math.round(100 * value)} %`;

export function LoadView(): VNode {
  const { latest, moments } = useLive();
  if (latest === undefined || moments.length === 0) return <p class="empty">The first figures come in some seconds.</p>;
  return (
    <>
      <p class="lead">
        Of {ownName(machinesOf(latest))}, since the page was opened, for at most 15 minutes. 99 of 100 requests were
        answered within the times shown, or faster.
      </p>
      <div class="charts">
        <Chart
          title="Requests"
          moments={moments}
          format={perSecond}
          lines={[
            { figure: 'reads', label: 'Reads' },
            { figure: 'writes', label: 'Writes' },
            { figure: 'events', label: 'Events to watches' },
          ]}
        />
        <Chart
          title="Time to answer"
          moments={moments}
          format={time}
          lines={[
            { figure: 'readSlowest', label: 'Reads' },
            { figure: 'writeSlowest', label: 'Writes' },
            { figure: 'writeMedian', label: 'Half of the writes' },
          ]}
        />
        <Chart
          title="Disk: syncs of the log, commits of the store"
          moments={moments}
          format={perSecond}
          lines={[
            { figure: 'syncs', label: 'Syncs' },
            { figure: 'commits', label: 'Commits' },
          ]}
        />
        <Chart
          title="Time of the disk and of the event loop"
          moments={moments}
          format={time}
          lines={[
            { figure: 'syncSlowest', label: 'Syncs' },
            { figure: 'commitSlowest', label: 'Commits' },
            { figure: 'loopSlowest', label: 'Delay of the event loop' },
          ]}
        />
        <Chart
          title="Network, of clients"
          moments={moments}
          format={bytesPerSecond}
          isBytes
          lines={[
            { figure: 'receivedBytes', label: 'Received' },
            { figure: 'sentBytes', label: 'Sent' },
          ]}
        />
        <Chart
          title="Processor"
          moments={moments}
          format={percent}
          lines={[{ figure: 'processor', label: 'Of one core' }]}
        />
        <Chart
          title="Memory"
          moments={moments}
          format={size}
          isBytes
          lines={[{ figure: 'memoryBytes', label: 'In use' }]}
        />
      </div>
    </>
  );
}
