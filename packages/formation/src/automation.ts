/** What formation does while a member runs: it admits joining members, and finds those that have moved. */
import type { PeerJoinResponse } from '@quorate/proto';
import type { JoinRequest, MemberParts, MembershipAutomation } from '@quorate/server';
import { AbsenceTracker } from './absence-tracker.ts';
import { AddressBook } from './address-book.ts';
import { JoinServer } from './join-server.ts';
import { MembershipExecutor } from './membership-executor.ts';
import { PeerLocator } from './peer-locator.ts';
import { isFleet } from './start-settings.ts';

export class Automation implements MembershipAutomation {
  readonly parts: MemberParts;
  readonly absences: AbsenceTracker;
  readonly addresses: AddressBook;
  readonly executor: MembershipExecutor;
  readonly locator: PeerLocator;
  readonly #joins: JoinServer;

  constructor(parts: MemberParts) {
    this.parts = parts;
    this.absences = new AbsenceTracker(parts);
    this.executor = new MembershipExecutor(parts, parts.cluster);
    this.addresses = new AddressBook(parts);
    this.locator = new PeerLocator({ ...parts, addresses: this.addresses }, parts.identity, this.absences);
    this.#joins = new JoinServer({ ...parts, absences: this.absences, executor: this.executor });
  }

  get runsInFleet(): boolean {
    return isFleet(this.parts.config);
  }

  start(): void {
    this.locator.start();
  }

  usableUrls(listed: readonly string[]): string[] {
    return this.addresses.usableUrls(listed);
  }

  join(request: JoinRequest): Promise<PeerJoinResponse> {
    return this.#joins.join(request);
  }
}
