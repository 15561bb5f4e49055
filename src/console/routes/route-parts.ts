import type { Clock } from '../../core/clock.js';
import { toJson } from '../../core/plain-json.js';
import type { ClusterSample } from '../cluster-sample.js';
import { askService, type ConsoleNode } from '../console-node.js';
import { jsonAnswer } from '../error-answer.js';
import type { Route, RouteCall } from '../route.js';
import { callOptions } from '../route-input.js';
import type { SchemaRounds } from '../clients/schema-rounds.js';

/** What the routes are made from. */
export interface RouteParts {
  readonly node: ConsoleNode;
  readonly clock: Clock;
  readonly sample: ClusterSample;
  readonly schemas: SchemaRounds;
}

/** A part of a long list. */
export interface Rows<T> {
  readonly rows: readonly T[];
  /** There may be more rows than these. */
  readonly hasMore: boolean;
}

/** The `run` of a route that calls `service/method`. Without `toInput` the method gets the parameters as they are. */
export function forward(
  node: ConsoleNode,
  target: string,
  toInput = ({ input }: RouteCall): unknown => input.all,
): Route['run'] {
  return async (call) => jsonAnswer(await askService(node, target, toInput(call), callOptions(call.request)));
}

/** A list ends early when its rows are about this large, so that writing it does not hold up the node. */
const rowBytesMax = 512 * 1024;

/** Reads the first items of a long list, and ends the call. */
export async function takeRows(
  items: AsyncIterable<unknown> | Iterable<unknown>,
  limit: number,
): Promise<Rows<unknown>> {
  const rows: unknown[] = [];
  let bytes = 0;
  for await (const item of items) {
    if (rows.length >= limit || bytes > rowBytesMax) return { rows, hasMore: true };
    rows.push(item);
    bytes += toJson(item).length;
  }
  return { rows, hasMore: false };
}
