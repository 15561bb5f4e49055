import type { Gate } from './list.js';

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

/** Runs every gate as soon as it may start. */
export async function runSideBySide(
  gates: readonly Gate[],
  machine: Machine,
  run: (gate: Gate) => Promise<void>,
): Promise<void> {
  const waiting = new Set(gates);
  const running = new Map<Gate, Promise<unknown>>();
  while (waiting.size + running.size > 0) {
    for (const gate of waiting) {
      if (!mayStart(gate, [...running.keys()], machine)) continue;
      waiting.delete(gate);
      running.set(
        gate,
        run(gate).then(() => running.delete(gate)),
      );
    }
    await Promise.race(running.values());
  }
}

function isSpare({ needs }: Gate): boolean {
  return needs === 'spare time';
}

function isBackground({ needs }: Gate): boolean {
  return needs === 'background';
}
