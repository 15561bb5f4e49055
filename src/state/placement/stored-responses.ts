/**
 * Stored responses of repeatable calls, so that a resent call changes its record only once. The responses are a
 * separate record next to the changed one, and both are written, replicated and moved together. A response is retained
 * until its caller has received it, or until a minute after the deadline of its call.
 *
 *     responses   for each, the oldest first: text caller, varint number, varint expiry as wall time, block response
 */
import { BytePool } from '../../base/byte-pool.ts';
import { ByteReader } from '../../base/bytes.ts';
import { after, type Clock, type MonotonicMs } from '../../base/clock.ts';
import { cautiousMs } from '../../base/time/cautious-time.ts';
import { valueBytesMax } from './machine/placement-wire.ts';
import type { RoleMachine } from './machine/role-machine.ts';
import type { RecordChange, RecordSide } from './api.ts';
import type { CallId } from './arrived-call.ts';

/** Keys that begin with this character are reserved for placement itself. */
export const internalKeyPrefix = '\u0000';
const responsesKeyPrefix = `${internalKeyPrefix}answers `;

/** The key under which the responses for a record are stored. */
export function responsesKey(key: string): string {
  return responsesKeyPrefix + key;
}

interface StoredResponse {
  readonly caller: string;
  readonly number: number;
  readonly untilMs: number;
  readonly answer: Uint8Array;
}

/** A pending change of a record's responses: the stored ones, plus those added in this turn of the event loop. */
export class ResponsesChange implements RecordChange {
  readonly #responses: StoredResponse[];
  readonly #wallMs: number;
  /**
   * For each caller, the lowest number among its open calls. It will not resend earlier calls, so their responses are
   * dropped.
   */
  readonly #oldestOpen = new Map<string, number>();

  constructor(stored: Uint8Array | undefined, wallMs: number) {
    this.#responses = readResponses(stored);
    this.#wallMs = wallMs;
  }

  get value(): Uint8Array {
    const isNeeded = ({ caller, number, untilMs }: StoredResponse): boolean =>
      untilMs > this.#wallMs && number >= (this.#oldestOpen.get(caller) ?? 0);
    return writeResponses(this.#responses.filter(isNeeded));
  }

  add({ caller, number, oldestOpen }: CallId, response: Uint8Array, remainingMs: number): void {
    this.#oldestOpen.set(caller, oldestOpen);
    this.#responses.push({
      caller,
      number,
      answer: response,
      untilMs: Math.ceil(this.#wallMs + remainingMs + retentionMs),
    });
    if (this.#responses.length > responsesMax) this.#responses.shift();
  }

  find({ caller, number }: CallId): Uint8Array | undefined {
    return this.#responses.find((stored) => stored.number === number && stored.caller === caller)?.answer;
  }
}

/** Merges the stored responses of both sides of a partition. */
export function mergeResponses(sides: readonly RecordSide[]): Uint8Array {
  const all = sides.toReversed().flatMap(({ value }) => readResponses(value));
  const distinct = new Map(all.map((stored) => [`${stored.caller} ${stored.number}`, stored]));
  return writeResponses([...distinct.values()].slice(-responsesMax));
}

/**
 * Deletes stored responses once their calls can no longer be repeated. Only the node that owns a record's *slot* (group
 * of keys) deletes them.
 */
export class ResponseSweeper {
  readonly #machine: RoleMachine;
  readonly #clock: Clock;
  /** When to check each record of responses next, by its key. The earliest comes first. */
  readonly #scheduledChecks = new Map<string, { readonly slot: number; readonly at: MonotonicMs }>();

  constructor(machine: RoleMachine, clock: Clock) {
    this.#machine = machine;
    this.#clock = clock;
  }

  /** Schedules a check of the responses stored under this key. */
  scheduleCheck(slot: number, key: string): void {
    if (!this.#scheduledChecks.has(key)) {
      this.#scheduledChecks.set(key, { slot, at: after(this.#clock.now(), retentionMs) });
    }
  }

  /** Schedules a check of all stored responses of a slot that this node has begun to own. */
  loaded(slot: number): void {
    const keys = this.#machine.context.slots[slot]?.contents.records.keys() ?? [];
    for (const key of keys) if (key.startsWith(responsesKeyPrefix)) this.scheduleCheck(slot, key);
  }

  tick(now: MonotonicMs): void {
    for (const [key, { slot, at }] of this.#scheduledChecks) {
      if (at > now) return;
      this.#scheduledChecks.delete(key);
      const state = this.#machine.context.slots[slot];
      if (state?.ownership === undefined) continue;
      // An expiry time that is safe against jumps of the wall clock, so that no response is deleted early.
      const nowMs = cautiousMs(this.#clock);
      const isNeeded = readResponses(state.contents.records.get(key)?.value).some(({ untilMs }) => untilMs > nowMs);
      // Do not write to a slot that is being handed over to another node; check it again later.
      if (isNeeded || state.ownership.handover !== undefined) this.scheduleCheck(slot, key);
      else this.#machine.write(slot, [{ key, value: undefined }], () => undefined, now);
    }
  }
}

function readResponses(value: Uint8Array | undefined): StoredResponse[] {
  if (value === undefined) return [];
  const responses: StoredResponse[] = [];
  const reader = new ByteReader(value);
  while (reader.remaining > 0 && reader.ok) {
    const caller = reader.text(callerBytesMax);
    responses.push({ caller, number: reader.varint(), untilMs: reader.varint(), answer: reader.block(valueBytesMax) });
  }
  return responses;
}

/** Encodes the newest responses that fit into one record. */
function writeResponses(responses: readonly StoredResponse[]): Uint8Array {
  let bytes = 0;
  const lastDropped = responses.findLastIndex(
    ({ answer }) => (bytes += answer.length + entryOverheadBytesMax) > valueBytesMax,
  );
  const writer = pool.begin(Math.min(bytes, valueBytesMax));
  for (const { caller, number, untilMs, answer } of responses.slice(lastDropped + 1)) {
    writer.text(caller);
    writer.varint(number);
    writer.varint(untilMs);
    writer.block(answer);
  }
  return pool.end();
}

const pool = new BytePool();

/** Max responses stored for each record. */
const responsesMax = 4096;
/** How long a response is retained after the deadline of its call, to allow for clock skew. */
const retentionMs = 60_000;
/** Max size of a caller id: the name of a node and its epoch. */
const callerBytesMax = 128;
const entryOverheadBytesMax = callerBytesMax + 32;
