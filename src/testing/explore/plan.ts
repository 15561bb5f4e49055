/**
 * The plan of one run of `exploreFaults`: when each step of the test's workload is called, and which faults hit which
 * nodes. This file draws the parts of a plan at random, converts a plan to and from the replay string, and shrinks a
 * failing plan to a minimal one.
 */
import { pickRandom, type Random } from '../../base/random.ts';

/**
 * The faults that can be injected into a node.
 * - `kill`: its process ends immediately, and starts again later.
 * - `restart`: the same after `stop()`, as in a deploy.
 * - `power`: its machine, or every machine, loses power and all data that was not synced to the disk.
 * - `pause`: its process is suspended.
 * - `cut`: it cannot reach the other nodes, but can still reach the external systems.
 * - `lose`: its next response to a call, or the next response to it from an external system, is lost after the work is
 *   done.
 * - `refuse`: its next call to an external system fails without an effect.
 */
export type FaultKind = 'kill' | 'restart' | 'power' | 'pause' | 'cut' | 'lose' | 'refuse';

export const faultKinds: readonly FaultKind[] = ['kill', 'restart', 'power', 'pause', 'cut', 'lose', 'refuse'];

/** The node name of a power failure that affects all nodes. */
export const allNodes = '*';

/**
 * A planned fault that begins at `atMs` and lasts `forMs`. Times are whole milliseconds, and `atMs` counts from the
 * moment when all nodes have been set up.
 */
export interface Fault {
  readonly kind: FaultKind;
  readonly node: string;
  readonly atMs: number;
  readonly forMs: number;
}

/** One call of the workload. It keeps its number when others are removed. */
export interface Step {
  readonly number: number;
  readonly atMs: number;
}

/** Everything that determines a run. */
export interface Plan {
  readonly seed: number;
  readonly steps: readonly Step[];
  readonly faults: readonly Fault[];
}

/** Draws the times of `count` steps. Depending on a random spacing, they race, overlap or are far apart. */
export function drawSteps(random: Random, count: number): Step[] {
  const gapMsMax = pickRandom(random, [20, 400, 5000]);
  let atMs = 0;
  return Array.from({ length: count }, (_, index) => ({ number: index + 1, atMs: (atMs += random.below(gapMsMax)) }));
}

/**
 * Draws the duration of a fault. Half of the faults are too short for the other nodes to notice. The others outlast a
 * registry session and most deadlines.
 */
export function drawFault(random: Random, kind: FaultKind, node: string, atMs: number): Fault {
  // `lose` is always long: its duration is that of the partition that withholds the response. `refuse` affects one
  // call, and has no duration.
  const isLong = kind === 'lose' || random.below(2) === 0;
  const forMs = kind === 'refuse' ? 0 : isLong ? 12_000 + 1000 * random.below(24) : 100 + 100 * random.below(30);
  return { kind, node: kind === 'power' && random.below(2) === 0 ? allNodes : node, atMs, forMs };
}

/** Formats a plan as a replay string, such as `seed 4, step 3 at 412, kill a at 422 for 3000`. */
export function formatPlan({ seed, steps, faults }: Plan): string {
  return [
    `seed ${seed}`,
    ...steps.map(({ number, atMs }) => `step ${number} at ${atMs}`),
    ...faults.map(({ kind, node, atMs, forMs }) => `${kind} ${node} at ${atMs}${forMs === 0 ? '' : ` for ${forMs}`}`),
  ].join(', ');
}

/** Parses the result of `formatPlan`. Throws an error that names the invalid part. */
export function parsePlan(text: string): Plan {
  const [first = '', ...parts] = text.split(',').map((part) => part.trim());
  if (!/^seed \d+$/.test(first)) {
    throw new Error(`give the text that a failure has printed, such as 'seed 4, step 1 at 0'`);
  }
  const [steps, faults]: [Step[], Fault[]] = [[], []];
  for (const part of parts) {
    const [, word, subject = '', at, duration = 0] = /^(\w+) (\S+) at (\d+)(?: for (\d+))?$/.exec(part) ?? [];
    const kind = faultKinds.find((one) => one === word);
    if (kind !== undefined) faults.push({ kind, node: subject, atMs: Number(at), forMs: Number(duration) });
    else if (word === 'step' && /^\d+$/.test(subject)) steps.push({ number: Number(subject), atMs: Number(at) });
    else throw new Error(`give a step or a fault, such as 'kill a at 422 for 3000', not '${part}'`);
  }
  return { seed: Number(first.slice('seed '.length)), steps, faults };
}

/**
 * Removes faults and steps for as long as the plan still fails, first in large chunks and then in ever smaller ones.
 * The result is minimal: no single fault or step can be removed from it. `names` are the nodes of the program.
 */
export async function shrinkPlan(
  original: Plan,
  names: readonly string[],
  stillFails: (plan: Plan) => Promise<boolean>,
): Promise<Plan> {
  // Work is distributed round-robin. Removing an earlier step moves a later one to another node, so also try the plan
  // with its faults rotated among the nodes.
  const findFailing = async (plan: Plan, rotations: number): Promise<Plan | undefined> => {
    for (let rotation = 0; rotation < rotations; rotation += 1) {
      const move = (node: string): string =>
        node === allNodes ? node : (names[(names.indexOf(node) + rotation) % names.length] ?? node);
      const moved = {
        ...plan,
        faults: plan.faults.map(({ kind, node, atMs, forMs }) => ({ kind, node: move(node), atMs, forMs })),
      };
      if (await stillFails(moved)) return moved;
    }
    return undefined;
  };
  let plan = original;
  for (let before: Plan | undefined; before !== plan;) {
    before = plan;
    for (const part of ['faults', 'steps'] as const) {
      for (let size = plan[part].length; size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
        // Start from the end, because the run is unchanged up to the removed part.
        for (let end = plan[part].length; end > 0; end -= size) {
          const start = Math.max(0, end - size);
          const smaller = { ...plan, [part]: plan[part].toSpliced(start, end - start) };
          const mayMove = part === 'steps' && plan.faults.length > 0 && end < plan.steps.length;
          plan = (await findFailing(smaller, mayMove ? names.length : 1)) ?? plan;
        }
      }
    }
  }
  return plan;
}
