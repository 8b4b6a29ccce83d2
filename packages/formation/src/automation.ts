/** What formation does while a member runs: it admits joining members, and finds those that have moved. */
import type { PeerJoinResponse } from '@quorate/proto';
import type { JoinRequest, MemberParts, MembershipAutomation } from '@quorate/server';
import { AbsenceTracker } from './absence-tracker.ts';
import { JoinServer } from './join-server.ts';
import { MembershipExecutor } from './membership-executor.ts';
import { PeerLocator } from './peer-locator.ts';

export class Automation implements MembershipAutomation {
  readonly parts: MemberParts;
  readonly absences: AbsenceTracker;
  readonly executor: MembershipExecutor;
  readonly locator: PeerLocator;
  readonly #joins: JoinServer;

  constructor(parts: MemberParts) {
    this.parts = parts;
    this.absences = new AbsenceTracker(parts);
    this.executor = new MembershipExecutor(parts, parts.cluster);
    this.locator = new PeerLocator(parts, parts.identity, this.absences);
    this.#joins = new JoinServer({ ...parts, absences: this.absences, executor: this.executor });
  }

  start(): void {
    this.locator.start();
  }

  join(request: JoinRequest): Promise<PeerJoinResponse> {
    return this.#joins.join(request);
  }
}
