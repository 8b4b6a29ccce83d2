/** What the loads of the `startup` benchmark have in common. */

export interface Startup {
  readonly wallMs: number;
  readonly cpuMs: number;
  readonly peakBytes: number;
}

export interface StartupSettings {
  /** The built checkouts that alternate. */
  readonly checkouts: readonly string[];
  readonly roundCount: number;
  readonly directory: string;
}

export interface StartupReport {
  readonly rows: readonly Startup[];
  /** The rows as Markdown. */
  readonly table: string;
}
