import type { Clock } from '../base/clock.ts';
import type { Unlisten } from '../base/listeners.ts';
import { within } from '../base/time/waiting.ts';
import { perNode } from './host-of.ts';
import type { StopSteps } from './stop-steps.ts';

/** Longest wait for one module, so that a module that never ends does not keep its node from stopping. */
export const moduleStopMsMax = 15_000;

/**
 * Moves the clients of a module, such as the MQTT broker, to other nodes before any module stops. It MUST end within
 * the module's own time limit plus `extraMs`. A second call can only shorten that time. Returns `undefined` if there is
 * nothing to wait for.
 */
export type Evacuate = (extraMs: number) => Promise<void> | undefined;

/** Returns the `Evacuate` functions of a node's modules. */
export const evacuationsOf = perNode('evacuations', () => new Set<Evacuate>());

/**
 * Returns the functions with which a node's servers and gateways wait for their running requests and commands, for at
 * most `limitMs`. A stop calls them concurrently, before any module stops.
 */
export const requestDrainsOf = perNode('request drains', () => new Set<(limitMs: number) => Promise<void>>());

interface NodeModule {
  readonly name: string;
  readonly stop: () => Promise<void>;
}

/** The modules that were built on a node and stop with it: gateways, rules and the application's own modules. */
export class NodeModules {
  readonly #clock: Clock;
  readonly #modules = new Set<NodeModule>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Adds a module. The returned function removes it, for a module that stops before its node. */
  add(name: string, stop: () => Promise<void>): Unlisten {
    const module = { name, stop };
    this.#modules.add(module);
    return () => void this.#modules.delete(module);
  }

  get isEmpty(): boolean {
    return this.#modules.size === 0;
  }

  /**
   * Stops every module, newest first. A failure or timeout is reported, and the remaining modules are still stopped.
   */
  async stop(steps: StopSteps): Promise<void> {
    for (const module of [...this.#modules].toReversed()) {
      // A module may have stopped another one meanwhile.
      if (!this.#modules.delete(module)) continue;
      await steps.step(module.name, () => this.stopInTime(module));
    }
  }

  /** Rejects with `deadline-exceeded` after `moduleStopMsMax`. */
  stopInTime({ name, stop }: NodeModule): Promise<void> {
    return within(this.#clock, moduleStopMsMax, Promise.resolve().then(stop), `${name} did not stop`);
  }
}
