import assert from 'node:assert/strict';
import { ClusterError } from '../../../../src/base/errors.ts';
import type {
  BusApi,
  BusEvent,
  BusSubscription,
  GroupStrategy,
  SubscribeOptions,
} from '../../../../src/cluster/bus/api.ts';
import type { Waiter } from '../../../../src/testing/conformance/suite.ts';

/**
 * Three buses, created for each test: those of three nodes that know each other, the oldest first, or three times the
 * bus of one node.
 */
export interface BusFixture extends Waiter {
  readonly buses: readonly [BusApi, BusApi, BusApi];
  /** False if all three are the bus of one node. */
  readonly isCluster: boolean;
  /** Ends a node and starts another life of it. Resolves with the new bus. Absent if there is only one node. */
  readonly restart?: (index: 1 | 2) => Promise<BusApi>;
  stop(): Promise<void>;
}

/** The fixture with helper functions for the tests. */
export class BusTestContext {
  readonly isCluster: boolean;
  readonly #fixture: BusFixture;
  #buses: BusFixture['buses'];

  constructor(fixture: BusFixture) {
    this.#fixture = fixture;
    this.#buses = fixture.buses;
    this.isCluster = fixture.isCluster;
  }

  get buses(): BusFixture['buses'] {
    return this.#buses;
  }

  /** Returns false if there is no other node to restart. */
  async restart(index: 1 | 2): Promise<boolean> {
    const bus = await this.#fixture.restart?.(index);
    if (bus === undefined) return false;
    const [first, second, third] = this.#buses;
    this.#buses = index === 1 ? [first, bus, third] : [first, second, bus];
    return true;
  }

  until(condition: () => boolean): Promise<void> {
    return this.#fixture.until(condition);
  }

  settle<T>(promise: Promise<T>): Promise<T> {
    return this.#fixture.settle(promise);
  }

  rest(): Promise<void> {
    return this.#fixture.rest();
  }

  stop(): Promise<void> {
    return this.#fixture.stop();
  }

  publish(index: 0 | 1 | 2, topic: string): void {
    this.buses[index].publish(topic, topic);
  }

  async subscribe(
    index: 0 | 1 | 2,
    patterns: string | readonly string[],
    handler: (event: BusEvent) => void | Promise<void>,
    options: SubscribeOptions = {},
  ): Promise<BusSubscription> {
    const subscription = this.buses[index].subscribe(patterns, handler, options);
    await this.settle(subscription.ready({ scope: 'cluster' }));
    return subscription;
  }

  /** The topics that a subscription gets. */
  async collect(index: 0 | 1 | 2, patterns: readonly string[], options: SubscribeOptions = {}): Promise<string[]> {
    const got: string[] = [];
    await this.subscribe(index, patterns, (event) => void got.push(event.topic), options);
    return got;
  }

  /** Creates a group with one member on each bus, for `/NAME/*`. Returns how many events each member got. */
  async group(name: string, strategy: GroupStrategy): Promise<number[]> {
    const counts = [0, 0, 0];
    for (const index of [0, 1, 2] as const) {
      const count = (): void => void (counts[index] = (counts[index] ?? 0) + 1);
      await this.subscribe(index, `/${name}/*`, count, { group: { name, strategy } });
    }
    return counts;
  }

  /** Publishes 60 events for a group and checks that each reached one member. Returns how many each member got. */
  async serveOnce(strategy: GroupStrategy): Promise<readonly number[]> {
    const counts = await this.group(strategy, strategy);
    for (let index = 0; index < 60; index += 1) this.publish(0, `/${strategy}/${index}`);
    await this.until(() => sum(counts) === 60);
    await this.rest();
    assert.equal(sum(counts), 60);
    return counts;
  }
}

/** The tests of a suite, by title. */
export type BusCases = Readonly<Record<string, (setup: BusTestContext) => Promise<void>>>;

/** Returns a check for a `ClusterError` with this code. */
export function hasCode(code: string): (error: unknown) => boolean {
  return (error) => error instanceof ClusterError && error.code === code;
}

/** The sum of several numbers. */
export function sum(counts: readonly number[]): number {
  return counts.reduce((total, count) => total + count, 0);
}
