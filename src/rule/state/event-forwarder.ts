import { ByteReader, ByteWriter } from '../../core/bytes.js';
import { ClusterError } from '../../core/errors.js';
import type { RuleEvent } from '../../protocol/rule/rule-effects.js';
import type { Codec } from '../../spi/codec.js';
import type { RuleMonitor } from '../rule-monitor.js';
import { readList, type RuleRole, writeList } from './rule-role.js';

/** What the forwarder needs. */
export interface ForwarderDeps {
  readonly role: RuleRole;
  readonly codec: Codec;
  readonly monitor: RuleMonitor;
  readonly clockId: number;
}

/** Longest wait of an event for the owner of its key. */
export const forwardMsMax = 30_000;
const waitingBytesMax = 64 * 1024 * 1024;
const batchBytes = 256 * 1024;

interface Batch {
  /** Any key of the slot. */
  readonly key: string;
  readonly writer: ByteWriter;
  count: number;
}

/** Sends events to the owners of their keys. One call for each slot is on its way at a time, which keeps the order. Each event counts once. */
export class EventForwarder {
  readonly #deps: ForwarderDeps;
  readonly #lines = new Map<number, Batch[]>();
  #bytes = 0;
  /** Events wait here until it resolves. */
  gate: Promise<void> | undefined = undefined;

  constructor(deps: ForwarderDeps) {
    this.#deps = deps;
  }

  get isIdle(): boolean {
    return this.#lines.size === 0;
  }

  /** True if the next event of a slot must wait behind others. */
  isBusy(slot: number): boolean {
    return this.gate !== undefined || (this.#lines.size > 0 && this.#lines.has(slot));
  }

  /** Throws `invalid-value`. */
  add(slot: number, key: string, { topic, value, headers, source, captures }: RuleEvent, takenMs: number): void {
    const bytes = writeList(this.#deps.codec, [key, takenMs, topic, value, headers, source, captures]);
    if (this.#bytes + bytes.length > waitingBytesMax) {
      this.#lose(1, new ClusterError('overloaded', 'too many events wait for the owners of their keys'));
      return;
    }
    const known = this.#lines.get(slot);
    const line = known ?? [];
    let batch = line.at(-1);
    if (batch === undefined || batch.writer.length + bytes.length > batchBytes) {
      batch = { key, writer: new ByteWriter(), count: 0 };
      line.push(batch);
    }
    this.#bytes -= batch.writer.length;
    batch.writer.block(bytes);
    batch.count += 1;
    this.#bytes += batch.writer.length;
    if (known === undefined) void this.#send(slot, line);
  }

  async #send(slot: number, line: Batch[]): Promise<void> {
    const { role, codec, clockId } = this.#deps;
    this.#lines.set(slot, line);
    await this.gate;
    for (let batch = line.shift(); batch !== undefined; batch = line.shift()) {
      const { key, writer, count } = batch;
      try {
        const body = writeList(codec, ['events', clockId, writer.view()]);
        await role.call({ key, body, repeat: true, timeoutMs: forwardMsMax });
      } catch (error) {
        this.#lose(count, error);
      }
      this.#bytes -= writer.length;
    }
    this.#lines.delete(slot);
  }

  #lose(count: number, error: unknown): void {
    this.#deps.monitor.counters.lost += count;
    this.#deps.monitor.report(error);
  }
}

type Texts = Readonly<Record<string, string>>;

/** Reads the events of one call. */
export function readEvents(codec: Codec, bytes: Uint8Array): { key: string; takenMs: number; event: RuleEvent }[] {
  const reader = new ByteReader(bytes);
  const events = [];
  while (reader.remaining > 0) {
    const [key, takenMs, topic, value, headers, source, captures] = readList<
      [string, number, string, unknown, Texts, string, Texts]
    >(codec, reader.block(bytes.length));
    events.push({ key, takenMs, event: { topic, value, headers, source, captures, variables: undefined } });
  }
  return events;
}
