/** Parses etcd 3.7's `--feature-gates`, and defines the default of each gate in kvd. */
import { FlagValueError, parseBool } from './go-values.ts';

interface Gate {
  /** Maturity stage in etcd. AllAlpha and AllBeta apply to all gates of a stage. */
  readonly stage: 'ALPHA' | 'BETA';
  readonly isOn: boolean;
  /** Whether the flag is ignored, because the feature is always on or does not apply to kvd. */
  readonly isFixed?: boolean;
}

const gates = {
  CompactHashCheck: { stage: 'ALPHA', isOn: false },
  FastLeaseKeepAlive: { stage: 'BETA', isOn: false },
  InitialCorruptCheck: { stage: 'ALPHA', isOn: false },
  LeaseCheckpoint: { stage: 'ALPHA', isOn: true },
  // Checkpoints are Raft log entries, so they are always persisted.
  LeaseCheckpointPersist: { stage: 'ALPHA', isOn: true, isFixed: true },
  PriorityRequest: { stage: 'ALPHA', isOn: true, isFixed: true },
  SetMemberLocalAddr: { stage: 'ALPHA', isOn: false },
  // Members keep serving clients during defragmentation.
  StopGRPCServiceOnDefrag: { stage: 'ALPHA', isOn: false, isFixed: true },
  // Transaction checks read the store directly, without a copy.
  TxnModeWriteWithSharedBuffer: { stage: 'BETA', isOn: true, isFixed: true },
} as const satisfies Readonly<Record<string, Gate>>;

const stages: Readonly<Record<string, Gate['stage']>> = { AllAlpha: 'ALPHA', AllBeta: 'BETA' };

/** Enabled state of each feature gate. */
export type FeatureGates = Readonly<Record<keyof typeof gates, boolean>>;

/**
 * Parses the flag with etcd's syntax and error messages. An explicit value takes precedence over
 * AllAlpha and AllBeta, and other gates keep their kvd default. Throws FlagValueError.
 */
export function parseFeatureGates(text: string): FeatureGates {
  const given = new Map<string, boolean>();
  for (const part of text.split(',')) {
    if (part.trim() === '') continue;
    const [name = '', value] = part.split('=', 2).map((word) => word.trim());
    if (value === undefined) throw new FlagValueError(`missing bool value for ${name}`);
    const isOn = boolOf(name, value);
    if (!Object.hasOwn(gates, name) && !Object.hasOwn(stages, name)) {
      throw new FlagValueError(`unrecognized feature gate: ${name}`);
    }
    given.set(name, isOn);
  }
  const enabledStages = Object.keys(stages).filter((name) => given.get(name) === true);
  const isOn = ([name, { stage, isOn, isFixed = false }]: [string, Gate]): boolean =>
    isFixed ? isOn : (given.get(name) ?? (isOn || enabledStages.some((all) => stages[all] === stage)));
  return Object.fromEntries(Object.entries(gates).map((row) => [row[0], isOn(row)])) as unknown as FeatureGates;
}

/** Returns the state of each gate with its metric labels. */
export function labeledGates(values: FeatureGates): readonly {
  readonly labels: { readonly name: string; readonly stage: string };
  readonly isOn: boolean;
}[] {
  return Object.entries(gates).map(([name, { stage }]) => ({
    labels: { name, stage },
    isOn: values[name as keyof FeatureGates],
  }));
}

function boolOf(name: string, value: string): boolean {
  try {
    return parseBool(value);
  } catch {
    throw new FlagValueError(
      `invalid value of ${name}=${value}, err: strconv.ParseBool: parsing "${value}": invalid syntax`,
    );
  }
}
