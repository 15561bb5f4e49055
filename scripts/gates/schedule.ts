import type { Gate, Stage } from './gate.ts';

/** What the machine offers. */
export interface Machine {
  readonly cores: number;
  /** A gate can get a network namespace, and with it a loopback interface of its own. */
  readonly hasNamespaces: boolean;
}

/** Whether a gate may start beside those that run. */
export function mayStart(gate: Gate, running: readonly Gate[], { cores, hasNamespaces }: Machine): boolean {
  if (isSpare(gate)) return running.filter(isSpare).length < cores;
  const others = running.filter((other) => !isSpare(other));
  if (others.length === 0) return true;
  if ([gate, ...others].some(({ needs }) => needs === 'all cores')) return false;
  if (isBackground(gate)) return !others.some(isBackground);
  if (others.filter((other) => !isBackground(other)).length >= cores) return false;
  const listensOnMachine = ({ needs }: Gate): boolean =>
    needs === 'internet' || (needs === 'loopback' && !hasNamespaces);
  return !listensOnMachine(gate) || !others.some(listensOnMachine);
}

/**
 * Runs one stage after the other, and in a stage every gate as soon as it may start.
 * After a failure in a stage that is a precondition, it resolves at once, and the caller must end the gates that still run.
 *
 * @param run - Resolves with whether the gate has passed.
 */
export async function runStages(
  stages: readonly Stage[],
  machine: Machine,
  run: (gate: Gate) => Promise<boolean>,
): Promise<void> {
  for (const { gates, isPrecondition = false } of stages) {
    const waiting = new Set(gates);
    const running = new Map<Gate, Promise<readonly [Gate, boolean]>>();
    while (waiting.size + running.size > 0) {
      for (const gate of waiting) {
        if (!mayStart(gate, [...running.keys()], machine)) continue;
        waiting.delete(gate);
        running.set(
          gate,
          run(gate).then((hasPassed) => [gate, hasPassed]),
        );
      }
      const [ended, hasPassed] = await Promise.race(running.values());
      if (!hasPassed && isPrecondition) return;
      running.delete(ended);
    }
  }
}

function isSpare({ needs }: Gate): boolean {
  return needs === 'spare time';
}

function isBackground({ needs }: Gate): boolean {
  return needs === 'background';
}
