/**
 * Implements Maintenance.Downgrade: validates, enables or cancels a downgrade by one minor version.
 * The decision goes through the log. The leader then lowers the cluster version, and finishes the
 * downgrade once every member runs the target version. Checks and error texts follow etcd 3.7.
 */
import type { ApplyResult } from '@quorate/apply';
import type { Logger } from '@quorate/base';
import {
  DowngradeRequestDowngradeAction as DowngradeAction,
  DowngradeInfoSet,
  type DowngradeRequest,
  DowngradeResponse,
  InternalRaftRequest,
  KvError,
} from '@quorate/proto';
import { caughtUp, type ReadIndex } from '../consensus/read-index.ts';
import type { HeaderSource } from '../consensus/response-header.ts';
import type { StateMachine } from '../state/state-machine.ts';
import { checkDowngrade, downgradeTarget, shortVersion } from './etcd-version-rules.ts';

export interface DowngradeServerOptions {
  readonly headers: Pick<HeaderSource, 'header'>;
  readonly logger: Logger;
  readonly reads: Pick<ReadIndex, 'confirm'>;
  /** Returns the state machine. Throws KvError while none is open. */
  readonly state: () => Pick<StateMachine, 'members' | 'store'>;
  readonly propose: (request: InternalRaftRequest) => Promise<ApplyResult | KvError>;
}

const actions: ReadonlySet<number> = new Set(Object.values(DowngradeAction));

export class DowngradeServer {
  readonly #options: DowngradeServerOptions;

  constructor(options: DowngradeServerOptions) {
    this.#options = options;
  }

  /**
   * Resolves with the cluster version. Canceling when no downgrade is in progress succeeds. Rejects
   * with KvError unknownMethod (unknown action), wrongDowngradeVersionFormat,
   * clusterVersionUnavailable, invalidDowngradeTargetVersion, downgradeInProcess, or a read or
   * proposal timeout.
   */
  async downgrade({ action, version }: DowngradeRequest): Promise<DowngradeResponse> {
    const { headers, state, logger } = this.#options;
    if (!actions.has(action)) throw new KvError('unknownMethod');
    const target = action === DowngradeAction.CANCEL ? '' : downgradeTarget(version);
    // Like etcd, respond with the version from before the request, unaffected by this downgrade.
    const cluster = this.#clusterVersion();
    await caughtUp(this.#options.reads);
    const { members } = state();
    if (action === DowngradeAction.CANCEL) {
      if (members.downgrade.enabled) await this.#set(DowngradeInfoSet.create());
      else logger.warn('there is no downgrade to cancel');
    } else {
      checkDowngrade(target, this.#clusterVersion(), members.downgrade);
      if (action === DowngradeAction.ENABLE) await this.#set({ enabled: true, targetVersion: target });
    }
    return DowngradeResponse.create({
      header: headers.header(state().store.currentRevision),
      version: shortVersion(cluster),
    });
  }

  #clusterVersion(): string {
    const { clusterVersion } = this.#options.state().members;
    if (clusterVersion === undefined) throw new KvError('clusterVersionUnavailable');
    return clusterVersion;
  }

  async #set(downgradeInfoSet: DowngradeInfoSet): Promise<void> {
    this.#options.logger.warn('updating the downgrade status of the cluster', { ...downgradeInfoSet });
    const outcome = await this.#options.propose(InternalRaftRequest.create({ downgradeInfoSet }));
    if (outcome instanceof KvError) throw outcome;
  }
}
