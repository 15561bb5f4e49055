import { callback, code, fields, having, map } from '../../config/kinds.js';
import { read } from '../../config/read.js';
import { ClusterError } from '../../base/errors.js';
import type { ClusterNode } from '../../node/cluster-node.js';
import type { NodeOptions } from '../../node/options/node-options.js';

/** The program that `exploreFaults` runs, and what must hold for it. A check fails if it throws or returns `false`. */
export interface ProgramTest {
  /**
   * The setup of each node, by its name. It runs after each start of the node, and the first setups run in this order. Each node has a data directory,
   * and the cluster has a registry.
   */
  readonly nodes: Readonly<Record<string, (node: ClusterNode) => unknown>>;
  /** Options for all nodes, or a function that gives them for a name, also for `client`. */
  readonly options?: NodeOptions | ((name: string) => NodeOptions);
  /**
   * One step of the workload, such as one order. It gets a further node, `client`, which no fault hits, and its number from 1. Steps can overlap. A step
   * may reject with a `ClusterError` or with the error of an external system. Any other error is a failure.
   */
  readonly step?: (client: ClusterNode, number: number) => unknown;
  /** Must hold at all times. It is checked after each step, call and timer of the program, and ten times a second, so it cannot wait. */
  readonly always?: () => unknown;
  /** Must hold when all faults have ended and the time `settle` has passed. */
  readonly atEnd?: (client: ClusterNode) => unknown;
}

/** What a test has beside the cluster. */
export interface SimWorld {
  /**
   * Makes an object into a system outside the cluster, such as a database. Pass the result to your program, and let the checks read the object itself.
   * Each call of a method takes some milliseconds, can fail before or after it has had its effect, and appears in the story of a failure.
   */
  external<System extends object>(name: string, system: System): External<System>;
}

/** An object whose methods all return promises, also those of the objects in it. */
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

/** Throws `invalid-options`. A misspelled check would otherwise never fail. */
export function checkProgramTest(test: ProgramTest): ProgramTest {
  read(testFields, test);
  const names = Object.keys(test.nodes);
  if (names.length > 0 && !names.includes(clientName)) return test;
  throw new ClusterError(
    'invalid-options',
    `nodes needs at least one name, and not ${clientName}, which runs the steps`,
  );
}
