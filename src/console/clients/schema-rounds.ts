import { after, type Clock, type MonotonicMs } from '../../base/clock.ts';
import { callEachNode, type NodeResponses } from '../../host/operations/call-nodes.ts';
import { nodeWires } from '../../node/operations.ts';
import type { ConsoleNode } from '../console-node.ts';
import type { NodeSchemas } from '../../node/guests/node-schemas.ts';

const periodMs = 1000;

/**
 * Fetches the schemas of methods and events from all nodes, for the OpenAPI and AsyncAPI documents that the console
 * serves. A round is one call to every node, and at most one starts per second. Callers wait for the next round and
 * share it, so none gets a stale result.
 */
export class SchemaRounds {
  readonly #node: ConsoleNode;
  readonly #clock: Clock;
  #nextAt: MonotonicMs;
  #next: Promise<NodeResponses<NodeSchemas>> | undefined;

  constructor(node: ConsoleNode, clock: Clock) {
    this.#node = node;
    this.#clock = clock;
    this.#nextAt = clock.now();
  }

  read(): Promise<NodeResponses<NodeSchemas>> {
    this.#next ??= this.#fetch();
    return this.#next;
  }

  async #fetch(): Promise<NodeResponses<NodeSchemas>> {
    await new Promise<void>((resolve) => void this.#clock.setTimer(this.#nextAt, resolve));
    this.#next = undefined;
    this.#nextAt = after(this.#clock.now(), periodMs);
    return callEachNode(this.#node.rpc, nodeWires.schemas, undefined, {});
  }
}
