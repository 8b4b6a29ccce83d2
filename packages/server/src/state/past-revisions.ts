/**
 * Remembers which revision was the newest one some minutes, hours and days ago, so that people can
 * ask for what a key was yesterday: the store itself keeps no times. The notes get sparser with
 * their age, and outlive the process where it has a place for them.
 */

import type { Meter } from '@quorate/base';
import type { NoteKeeper } from '../runtime.ts';

const secondMs = 1_000;
const minuteS = 60;
const hourS = 60 * minuteS;
const dayS = 24 * hourS;

/** How long ago, in seconds, the revisions are that metrics tell. */
const ages: readonly number[] = [
  ...[1, 2, 5, 10, 20, 30].map((minutes) => minutes * minuteS),
  ...[1, 2, 4, 8, 12, 18].map((hours) => hours * hourS),
  ...[1, 1.5, 2, 3, 5, 7].map((days) => days * dayS),
];
const noteEveryMs = 30 * secondMs;
const keepEveryMs = 5 * minuteS * secondMs;
/** Two notes of a day ago are at least a hundredth of that apart. */
const spacing = 1 / 100;

/** The newest revision at a time of day. */
export type RevisionNote = readonly [atMs: number, revision: number];

export class PastRevisions {
  readonly #meter: Meter;
  readonly #keeper: NoteKeeper | undefined;
  /** Oldest first. */
  #notes: RevisionNote[] = [];
  #isLoaded = false;
  #notedMs = Number.NEGATIVE_INFINITY;
  #keptMs = Number.NEGATIVE_INFINITY;
  #nowMs = 0;
  /** Ages that have a metric already. */
  #told = 0;

  constructor(meter: Meter, keeper?: NoteKeeper) {
    this.#meter = meter;
    this.#keeper = keeper;
  }

  /** Called on every tick, with the time of day and the newest revision. */
  note(nowMs: number, revision: number): void {
    this.#nowMs = nowMs;
    // The clock may have been put back.
    if (Math.abs(nowMs - this.#notedMs) < noteEveryMs) return;
    this.#notedMs = nowMs;
    if (!this.#isLoaded) this.#load();
    const valid = this.#notes.filter(([atMs, noted]) => atMs < nowMs && noted <= revision);
    this.#notes = [...thinned(valid, nowMs), [nowMs, revision]];
    this.#tell();
    if (Math.abs(nowMs - this.#keptMs) < keepEveryMs) return;
    this.#keptMs = nowMs;
    this.#keeper?.keep(JSON.stringify(this.#notes));
  }

  /** All that is remembered, oldest first. */
  get notes(): readonly RevisionNote[] {
    return this.#notes;
  }

  /** The newest revision at that time, as far as it was noted; undefined before the first note. */
  before(seconds: number): number | undefined {
    const until = this.#nowMs - seconds * secondMs;
    return this.#notes.findLast(([atMs]) => atMs <= until)?.[1];
  }

  #load(): void {
    this.#isLoaded = true;
    const text = this.#keeper?.load();
    if (text !== undefined) this.#notes = notesIn(text);
  }

  /** An age gets its metric when there is a note from then. */
  #tell(): void {
    const sinceMs = this.#nowMs - this.#notes[0]![0];
    for (let age = ages[this.#told]; age !== undefined && age * secondMs <= sinceMs; age = ages[++this.#told]) {
      const seconds = age;
      const spec = { name: 'quorate_past_revision', help: 'The store revision as of seconds_ago seconds ago.' };
      const labels = { seconds_ago: String(seconds) };
      this.#meter.observedGauge({ ...spec, labels }, () => this.before(seconds) ?? 0);
    }
  }
}

/** Without those that say little, and those that no age needs any more. */
function thinned(notes: readonly RevisionNote[], nowMs: number): RevisionNote[] {
  const kept: RevisionNote[] = [];
  for (const [i, note] of notes.entries()) {
    const [nextMs] = notes[i + 1] ?? [nowMs];
    if (nextMs < nowMs - ages.at(-1)! * secondMs) continue;
    const [lastMs] = kept.at(-1) ?? [Number.NEGATIVE_INFINITY];
    if (nextMs - lastMs >= (nowMs - note[0]) * spacing) kept.push(note);
  }
  return kept;
}

/** None of a text that is not what {@link PastRevisions} writes, such as one that was cut. */
function notesIn(text: string): RevisionNote[] {
  try {
    const notes: unknown = JSON.parse(text);
    const isNote = (one: unknown): boolean =>
      Array.isArray(one) && one.length === 2 && one.every((number) => Number.isSafeInteger(number));
    return Array.isArray(notes) && notes.every(isNote) ? (notes as RevisionNote[]) : [];
  } catch {
    return [];
  }
}
