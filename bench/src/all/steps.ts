/** The steps of `npm run bench -- all`. */
import type { StepName } from './figures.ts';

export interface Step {
  /** Arguments of `npm run bench`, one string per run. */
  readonly commands: readonly string[];
  /** Further arguments that shorten each run for `--smoke`. */
  readonly smoke: string;
}

/** The steps of the README come first, and then those of the user manual. */
export const steps: Readonly<Record<StepName, Step>> = {
  sweep: {
    commands: [
      'sweep embedded --published --rounds 5 --seconds 0.25 --warm-up 2',
      'sweep collection --published --rounds 5 --seconds 0.5 --warm-up 4',
    ],
    smoke: '--keys 10000 --rounds 1 --seconds 0.05 --warm-up 0.05',
  },
  callers: { commands: ['callers --warm-up 1'], smoke: '--workloads put-100,jobs --turns 1 --warm-up 0.1' },
  'go-client': { commands: ['go-client'], smoke: '--loads cold --cold-rounds 1' },
  'queue-workers': {
    commands: ['queue-workers --warm-up 1'],
    smoke: '--workers 10 --turns 1 --seconds 0.1 --warm-up 0.1',
  },
  busy: {
    commands: ['busy --seconds 1.5'],
    smoke: '--turns 1 --trials 1 --seconds 0.3 --warm-up 0.1 --block-seconds 0.1',
  },
  memory: { commands: ['memory'], smoke: '--keys 10000 --watches 100 --leases 1000' },
  'steady-memory': { commands: ['steady-memory'], smoke: '--seconds 5' },
  reads: {
    commands: ['reads --trials 1'],
    smoke: '--setups redis,local --turns 1 --loads get-30 --faults follower-killed',
  },
  'operation-growth': { commands: ['operation-growth'], smoke: '--only update' },
  restarts: { commands: ['restarts --rounds 1 --kills 6'], smoke: '--kills 2' },
  load: {
    commands: [
      'load --callers 1000 --rounds 1 --seconds 3',
      'load --members 3 --operations kubernetes --values 6144 --watchers 200 --callers 100 --rounds 1 --seconds 3',
    ],
    smoke: '--members 1 --seconds 1 --cold',
  },
  pauses: { commands: ['pauses --rounds 1 --members 1'], smoke: '--while none' },
  'catch-up': { commands: ['pauses --members 3 --while catching'], smoke: '--rounds 1 --only kvd' },
  'page-growth': { commands: ['operation-growth --pages'], smoke: '--only descending' },
  mtls: {
    commands: ['go-client --tls --loads put-leader,put-10,put-100,pages,swap,fan-out-99,put-large --seconds 5'],
    smoke: '--loads pages --seconds 1',
  },
};
