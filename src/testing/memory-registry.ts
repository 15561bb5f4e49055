import { after, type CancelTimer, type Clock } from '../base/clock.ts';
import { ClusterError } from '../base/errors.ts';
import { Listeners, type Unlisten } from '../base/listeners.ts';
import { nextTurn } from '../base/time/waiting.ts';
import { KeyStore } from '../state/registry/machine/key-store.ts';
import { RegistryClient } from '../state/registry/client/registry-client.ts';
import { NodeClock } from '../io/nodejs/node-clock.ts';
import type {
  ChangeFollower,
  RegistryBackend,
  RegistryContext,
  RegistryProvider,
} from '../state/registry/api/registry-backend.ts';
import type { Registry } from '../state/registry/api.ts';
import { testClientOptions } from './registry-test-client.ts';

/** A registry in the memory of one process, for tests: give the same one to each `createNode({ registry })`. */
export class MemoryRegistry implements RegistryProvider {
  /** @internal */
  readonly isInMemory = true;
  readonly #clock: Clock;
  readonly #store = new KeyStore();
  readonly #expiries = new Map<string, CancelTimer>();
  readonly #cutOff = new Set<string>();
  readonly #onCut = new Listeners<string>();
  #sessions = 0;

  /** In a simulation, pass a clock that is not affected by injected faults. */
  constructor(clock: Clock = new NodeClock()) {
    this.#clock = clock;
  }

  /** Partitions a node from the registry. Its calls fail with `unavailable` until `reconnect`. */
  cutOff(nodeName: string): void {
    this.#cutOff.add(nodeName);
    this.#onCut.tell(nodeName);
  }

  reconnect(nodeName: string): void {
    this.#cutOff.delete(nodeName);
  }

  /** Creates a `Registry` client that does not need a node. */
  client(nodeName: string, sessionMs = 10_000, clock: Clock = this.#clock): Registry & { close(): Promise<void> } {
    const options = testClientOptions(nodeName, clock, sessionMs);
    return new RegistryClient(this.connect(options), options);
  }

  connect(context: RegistryContext): RegistryBackend {
    const store = this.#store;
    // Wait on the node's own clock, so that the calls of a paused or killed simulated node do not run.
    const call = async <T>(run: () => T): Promise<T> => {
      await nextTurn(context.clock);
      if (this.#cutOff.has(context.nodeName)) throw cutOffError();
      return run();
    };
    return {
      get: (path) => call(() => store.get(path)),
      list: (path) => call(() => store.list(path)),
      commit: (commit) =>
        call(() => {
          const revision = store.commit(commit);
          return revision === 0 ? { committed: false } : { committed: true, revision };
        }),
      follow: (path, afterRevision, follower) => this.#follow(context, path, afterRevision, follower),
      openSession: (sessionMs) => call(() => ({ id: this.#open(sessionMs), sessionMs })),
      renewSession: (id) => call(() => this.#renew(id)),
      closeSession: (id) => call(() => this.#close(id)),
      close: () => Promise.resolve(),
    };
  }

  #follow({ nodeName, clock }: RegistryContext, path: string, from: number, follower: ChangeFollower): Unlisten {
    let isOpen = true;
    const later = (run: () => void): void => clock.afterTurn(() => (isOpen ? run() : undefined));
    const fail = (error: ClusterError): void =>
      later(() => {
        stop();
        follower.failed(error);
      });
    if (this.#cutOff.has(nodeName)) fail(cutOffError());
    const unlisten = this.#onCut.add((name) => (name === nodeName ? fail(cutOffError()) : undefined));
    const unfollow = this.#store.feed.follow(path, from, (...update) => later(() => follower.changed(...update)));
    if (unfollow === undefined) fail(new ClusterError('compacted', `the changes after revision ${from} are gone`));
    const stop = (): void => {
      isOpen = false;
      unlisten();
      unfollow?.();
    };
    return stop;
  }

  #open(sessionMs: number): string {
    this.#sessions += 1;
    const id = String(this.#sessions);
    this.#store.openSession(id, sessionMs);
    this.#renew(id);
    return id;
  }

  #renew(id: string): boolean {
    const session = this.#store.sessions.get(id);
    if (session === undefined) return false;
    this.#expiries.get(id)?.();
    const cancel = this.#clock.setTimer(after(this.#clock.now(), session.sessionMs), () => this.#close(id));
    this.#expiries.set(id, cancel);
    return true;
  }

  #close(id: string): void {
    this.#expiries.get(id)?.();
    this.#expiries.delete(id);
    this.#store.closeSession(id);
  }
}

function cutOffError(): ClusterError {
  return new ClusterError('unavailable', 'this node is partitioned from the registry');
}
