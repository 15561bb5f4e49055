/** Systems that run at the same time and work in short turns, so that each state of the machine meets all of them. */
import { errorText } from '../../src/base/errors.ts';

/** A system whose processes run, and whose answers were checked. */
export interface Started<Result> {
  /** It has the machine for itself meanwhile. */
  warmUp?(): Promise<unknown>;
  takeTurn(): Promise<Result>;
  /** Rejects if the turns have left something wrong. */
  check?(): Promise<unknown>;
}

/** Starts a system. It gives `defer` what ends its processes, which runs also if the start fails. */
export type Start<Result> = (defer: (end: () => unknown) => void) => Promise<Started<Result>>;

/** How many rounds there are. In a round, each system has one turn. */
export interface TurnPlan {
  readonly batches: number;
  readonly roundsPerBatch: number;
  /** Each batch has new processes, because two starts of the same code are not equally fast. */
  readonly hasRestarts: boolean;
  /** Is called after each batch. False ends the measurement early. */
  readonly goesOn?: (batchesDone: number) => boolean;
}

/** Each system is in one of the maps. */
export interface Turns<Result> {
  /** By batch and round. The same indexes are the same round for all systems. */
  readonly results: ReadonlyMap<string, readonly (readonly Result[])[]>;
  readonly failures: ReadonlyMap<string, string>;
}

/** The order rotates, and every second round runs backwards, so that no system always follows the same one. */
export function orderRound<Item>(items: readonly Item[], round: number): Item[] {
  const first = (round >> 1) % items.length;
  const order = [...items.slice(first), ...items.slice(0, first)];
  return round % 2 === 0 ? order : order.toReversed();
}

/** A system that fails is ended and loses its results. The others go on. */
export async function takeTurns<Result>(
  systems: ReadonlyMap<string, Start<Result>>,
  { batches, roundsPerBatch, hasRestarts, goesOn = () => true }: TurnPlan,
): Promise<Turns<Result>> {
  const results = new Map([...systems.keys()].map((name): [string, Result[][]] => [name, []]));
  const failures = new Map<string, string>();
  const running = new Map<string, Started<Result>>();
  const ends = new Map([...systems.keys()].map((name): [string, (() => unknown)[]] => [name, []]));
  const fail = (name: string, cause: unknown): void => {
    if (!failures.has(name)) failures.set(name, errorText(cause));
    results.delete(name);
  };
  const stop = async (name: string): Promise<void> => {
    running.delete(name);
    for (const end of ends.get(name)?.splice(0).toReversed() ?? []) {
      await Promise.resolve()
        .then(end)
        .catch((cause: unknown) => fail(name, cause));
    }
  };
  const attempt = async (name: string, work: () => Promise<unknown> | undefined): Promise<void> => {
    try {
      await work();
    } catch (cause) {
      fail(name, cause);
      await stop(name);
    }
  };
  const startAll = async (): Promise<void> => {
    const started = [...systems].map(async ([name, start]) => {
      if (failures.has(name)) return;
      await attempt(name, async () => running.set(name, await start((end) => ends.get(name)?.push(end))));
    });
    await Promise.all(started);
    for (const [name, system] of running) await attempt(name, () => system.warmUp?.());
  };
  for (let batch = 0, isLast = false; !isLast; batch += 1) {
    if (batch === 0 || hasRestarts) await startAll();
    for (const lists of results.values()) lists.push([]);
    for (let round = batch * roundsPerBatch; round < (batch + 1) * roundsPerBatch; round += 1) {
      for (const name of orderRound([...results.keys()], round)) {
        const system = running.get(name);
        if (system !== undefined) {
          await attempt(name, async () => results.get(name)?.[batch]?.push(await system.takeTurn()));
        }
      }
    }
    isLast = !goesOn(batch + 1) || batch + 1 >= batches;
    if (!isLast && !hasRestarts) continue;
    for (const [name, system] of running) await attempt(name, () => system.check?.());
    await Promise.all([...running.keys()].map(stop));
  }
  return { results, failures };
}
