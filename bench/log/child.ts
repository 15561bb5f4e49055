/** The process of the log bench: appends in rounds, then reads everything. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LayoutDecoder } from '../../src/io/codec/layout-decoder.ts';
import { createMsgpackCodec } from '../../src/io/codec/msgpack-codec.ts';
import type { BenchLog } from '../contender.ts';
import type { Actor, Roles } from '../harness/agent.ts';
import { loadContender } from '../harness/load.ts';
import { Samples } from '../harness/samples.ts';
import { bytesOf, iotEvent, type Payload, poolSize } from '../payload.ts';

/** What is appended, and how. */
export interface LogOptions {
  readonly module: string;
  readonly payload: Payload;
  readonly isSynced: boolean;
  /** Records that are appended together; the next ones follow when all are acknowledged. */
  readonly inFlight: number;
  readonly warmSeconds: number;
  readonly seconds: number;
}

/** What came of it. */
export interface LogResult {
  readonly records: number;
  readonly seconds: number;
  readonly cpuUs: number;
  readonly p50us?: number;
  readonly p99us?: number;
}

/** One role: the log, with verbs to append and to read. */
export const roles: Roles = {
  log: async (options: LogOptions): Promise<Actor> => {
    const contender = await loadContender(options.module);
    if (contender.log === undefined) throw new Error(`${options.module} has no log`);
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-bench-log-'));
    const log = await contender.log.open({ folder, isSynced: options.isSynced });
    const values = new Values(options.payload);
    return {
      verbs: {
        append: async () => append(log, values, options),
        read: async (count: number) => read(log, values, count),
      },
      stop: async () => {
        await log.stop();
        rmSync(folder, { recursive: true, force: true });
      },
    };
  },
};

async function append(log: BenchLog, values: Values, options: LogOptions): Promise<LogResult> {
  const batches = values.inBatches(options.inFlight);
  const samples = new Samples();
  const run = async (seconds: number): Promise<LogResult> => {
    const [startedAt, cpu] = [performance.now(), process.cpuUsage()];
    const endAt = startedAt + seconds * 1000;
    let records = 0;
    for (let index = 0, now = startedAt; now < endAt; index += 1) {
      const batch = batches[index % batches.length] ?? [];
      await log.append(batch);
      const doneAt = performance.now();
      samples.add((doneAt - now) * 1000);
      records += batch.length;
      now = doneAt;
    }
    const { user, system } = process.cpuUsage(cpu);
    return { records, seconds: (performance.now() - startedAt) / 1000, cpuUs: user + system };
  };
  await run(options.warmSeconds);
  samples.reset();
  const result = await run(options.seconds);
  const { p50us, p99us } = samples.percentiles();
  return { ...result, p50us, p99us };
}

async function read(log: BenchLog, values: Values, count: number): Promise<LogResult> {
  // The first pass compiles the code and fills the cache of the system.
  await log.read(Math.min(count, 400_000), values.check);
  const [startedAt, cpu] = [performance.now(), process.cpuUsage()];
  await log.read(count, values.check);
  const { user, system } = process.cpuUsage(cpu);
  return { records: count, seconds: (performance.now() - startedAt) / 1000, cpuUs: user + system };
}

/** Values as bytes, and the check of what comes back. Device events are encoded as streams do it, and decoded when read. */
class Values {
  readonly check: (bytes: Uint8Array, start: number, end: number) => void;
  readonly #pool: readonly Uint8Array[];

  constructor(payload: Payload) {
    if (payload !== 'iot') {
      this.#pool = Array.from({ length: 2048 }, (_, index) => bytesOf(payload, index));
      this.check = (_bytes, start, end) => {
        if (end - start !== payload) throw new Error(`a record of ${(end - start).toString()} bytes`);
      };
      return;
    }
    const codec = createMsgpackCodec({ codeGeneration: true, compiledShapes: true });
    this.#pool = Array.from({ length: poolSize }, (_, index) => codec.encode(iotEvent(index)).slice());
    const decoder = new LayoutDecoder(codec, true);
    this.check = (bytes, start, end) => {
      const { productId } = decoder.decode(bytes, start, end) as { readonly productId: string };
      if (!productId.startsWith('pump')) throw new Error('a wrong event');
    };
  }

  inBatches(size: number): readonly (readonly Uint8Array[])[] {
    const count = Math.max(1, Math.floor(this.#pool.length / size));
    return Array.from({ length: count }, (_, index) => this.#pool.slice(index * size, (index + 1) * size));
  }
}
