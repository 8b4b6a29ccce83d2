/**
 * Applies transactions of the members a second time, at a later step of their group. A member retries
 * after a timeout, so to the cluster this looks like a first attempt that was delayed.
 */
import { services, type TxnRequest } from '@quorate/proto';
import { getOrInsert } from '../../cluster/maps.ts';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import type { MemberNode } from './member-node.ts';
import type { Site } from './site.ts';

const { txn } = services.kv.methods;
/** Number of recent transactions that are kept for each group. */
const keptMax = 12;

/** The policy checks allow no delays, so this ends with the faults. */
export function repeatWritesLate(site: Site, nodes: readonly MemberNode[]): void {
  const { cluster, scheduler, trace } = site.context;
  const percent = pick(site.random, [0, 10, 30]);
  const recentByGroup = new Map<string, { readonly name: string; readonly request: TxnRequest }[]>();
  for (const { app, group, name } of nodes) {
    const recent = getOrInsert(recentByGroup, group.stored.name, () => []);
    app.onRequest = (path, request) => {
      if (path === txn.path && recent.push({ name, request: request as TxnRequest }) > keptMax) recent.shift();
    };
  }
  site.onRoleChange = (group) => {
    const recent = recentByGroup.get(group)!;
    for (const sent of [...recent]) {
      if (site.phase !== 'faults' || !chance(site.random, percent)) continue;
      const { name, request } = sent;
      // A late write can change a role, so repeating it would start a chain reaction.
      recent.splice(recent.indexOf(sent), 1);
      scheduler.after(logUniform(site.random, 1, 300) - 1, () => {
        const leader = cluster.leader();
        if (leader === undefined || site.phase !== 'faults') return;
        trace.add(`an earlier transaction of ${name} arrives late`);
        site.reached('a transaction arrives late');
        void cluster.requests.send(leader, txn, request);
      });
    }
  };
}
