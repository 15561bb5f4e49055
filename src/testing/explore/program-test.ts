import { callback, code, fields, having, map } from '../../config/kinds.ts';
import { read } from '../../config/read.ts';
import { ClusterError } from '../../base/errors.ts';
import type { ClusterNode } from '../../node/cluster-node.ts';
import type { NodeOptions } from '../../node/options/node-options.ts';

/** The program that `exploreFaults` runs, and what must hold for it. A check fails if it throws or returns `false`. */
export interface ProgramTest {
  /**
   * The setup of each node, by its name. It runs after each start of the node, and the first setups run in this order.
   * Each node has a data directory, and the cluster has a registry. Three nodes or more keep three replicas.
   */
  readonly nodes: Readonly<Record<string, (node: ClusterNode) => unknown>>;
  /** Options for all nodes, or a function that returns them for each name, including `client`. */
  readonly options?: NodeOptions | ((name: string) => NodeOptions);
  /**
   * One step of the workload, such as one order. It receives an additional node, `client`, into which no faults are
   * injected, and its number, starting at 1. Steps can overlap. A step may reject with a `ClusterError` or with the
   * error of an external system. Any other error is a failure.
   */
  readonly step?: (client: ClusterNode, number: number) => unknown;
  /**
   * An invariant that must always hold. It is checked after each step, call and timer of the program, and ten times a
   * second, so it must be synchronous.
   */
  readonly always?: () => unknown;
  /** A check that must hold when all faults have ended and the `settle` time has passed. */
  readonly atEnd?: (client: ClusterNode) => unknown;
}

/** The environment of a test outside the cluster. */
export interface SimWorld {
  /**
   * Turns an object into a system outside the cluster, such as a database. Pass the result to your program, and let the
   * checks read the original object. Each method call takes some milliseconds, can fail before or after it has taken
   * effect, and appears in the timeline of a failure.
   */
  external<System extends object>(name: string, system: System): External<System>;
}

/** An object whose methods, including those of nested objects, all return promises. */
export type External<System> = {
  readonly [Name in keyof System]: System[Name] extends (...args: infer Args) => infer Result
    ? Result extends Promise<unknown>
      ? System[Name]
      : (...args: Args) => Promise<Result>
    : System[Name] extends readonly unknown[]
      ? System[Name]
      : System[Name] extends object
        ? External<System[Name]>
        : System[Name];
};

/** The node that runs the steps. */
export const clientName = 'client';

const testFields = fields({
  nodes: having(map(callback()), { required: true }),
  options: code(
    'options of a node, or a function',
    (value) => typeof value === 'object' || typeof value === 'function',
  ),
  step: callback(),
  always: callback(),
  atEnd: callback(),
});

/**
 * Validates a test, and throws `invalid-options`. Unknown fields are rejected, because a misspelled check would
 * silently never run.
 */
export function checkProgramTest(test: ProgramTest): ProgramTest {
  read(testFields, test);
  const names = Object.keys(test.nodes);
  if (names.length > 0 && !names.includes(clientName)) return test;
  throw new ClusterError(
    'invalid-options',
    `nodes needs at least one name, and not ${clientName}, which runs the steps`,
  );
}
