import { must } from '../../base/assert.js';
import { ClusterError } from '../../base/errors.js';
import type { LogBatch } from '../../io/storage/log.js';
import { sliceRecords } from '../../io/storage/machine/record-cursor.js';
import type { Chunk, ChunkSource, LogGeneration, Transfer } from '../../state/streams/api/engine.js';

/**
 * Finds the first sequence of a source log that the target stream is missing. `ask` returns that for one generation, or
 * 1 if the target does not know the generation. Generations are transferred in order, so the newest known one decides.
 */
export async function findPosition(
  lives: readonly LogGeneration[],
  ask: (life: string) => Promise<number>,
): Promise<number> {
  let end = Number.POSITIVE_INFINITY;
  for (const { id, first } of lives.toReversed()) {
    const position = await ask(id);
    // Records beyond the end of a generation came from another copy of the source's disk, or were lost at the source.
    if (position !== 1) return Math.min(position, end);
    end = first;
  }
  return 1;
}

/** Returns the sequence after the last record of a generation, or `Infinity` for the newest. */
export function endOfLife(lives: readonly LogGeneration[], id: string): number {
  return lives[lives.findIndex((life) => life.id === id) + 1]?.first ?? Number.POSITIVE_INFINITY;
}

/** Returns the generation to which a sequence belongs. Sequences before the oldest generation belong to the oldest. */
export function lifeAt(lives: readonly LogGeneration[], sequence: number): LogGeneration {
  return must(lives.findLast(({ first }) => first <= sequence) ?? lives[0], 'a life');
}

/** Creates an empty transfer that advances the target's position in a generation to `next`. */
export function skipTo(life: string, next: number): Transfer {
  return { log: life, from: 1, batches: [], next };
}

/**
 * Yields the chunks of a source from a position on as transfers. Chunks are split at generation boundaries, and each
 * transfer has the id of its generation.
 */
export async function* readTransfers(
  source: ChunkSource,
  lives: readonly LogGeneration[],
  position: number,
): AsyncGenerator<Transfer, undefined> {
  let life = lifeAt(lives, position);
  let end = endOfLife(lives, life.id);
  let from = position;
  if (from > 1 && from === life.first) yield skipTo(life.id, from);
  for (let chunk = await source.next(); chunk !== undefined; chunk = await source.next()) {
    while (chunk.next > end) {
      if (from < end) yield { log: life.id, from, ...cutChunk(chunk, from, end) };
      from = end;
      life = lifeAt(lives, from);
      end = endOfLife(lives, life.id);
      yield skipTo(life.id, from);
    }
    yield { log: life.id, from, ...cutChunk(chunk, from, chunk.next) };
    from = chunk.next;
  }
  return undefined;
}

/**
 * Creates the error for a target that has records that its source does not know. Retrying cannot determine which
 * records are new.
 */
export function aheadError(source: string, next: number, position: number): ClusterError {
  const fact = `${source} was collected up to ${position}, and should be at ${next} at most`;
  return new ClusterError('damaged', `${fact}: it was set back or cloned, and gives sequences twice`);
}

function cutChunk({ batches }: Chunk, from: number, next: number): Chunk {
  const inside = batches.filter((batch) => batch.next > from && batch.first < next);
  return { batches: inside.map((batch) => cutBatch(batch, from, next)), next };
}

function cutBatch(batch: LogBatch, from: number, end: number): LogBatch {
  const [first, next] = [Math.max(batch.first, from), Math.min(batch.next, end)];
  if (first === batch.first && next === batch.next) return batch;
  if (batch.kind === 'gap') return { ...batch, first, next };
  const body = sliceRecords(batch.body, first - batch.first, next - batch.first);
  return { ...batch, first, next, count: next - first, body };
}
