/**
 * The client side of the RPC service that reads and changes resources, the YAML documents that the cluster runs.
 * Commands and other features use it. A *wire* is the typed descriptor of one method. Its `findAble` returns the nodes
 * whose release supports an input, or `undefined` if any node will do.
 */
import { call } from '../../../cluster/rpc/contract.js';
import { isRecord } from '../../../config/field-errors.js';
import { map, text } from '../../../config/kinds.js';
import { readField } from '../../../base/errors.js';
import { callWire } from '../../../host/operations/call-nodes.js';
import { optional } from '../../../host/operations/inputs.js';
import type { Requester, OperationRequest } from '../../../host/operations/operation-request.js';
import { defineWire, idempotent, type Wire, type WireInput, type WireOutput } from '../../../host/operations/wire.js';
import type { ConnectionTest } from '../../../host/resource-kind.js';
import type { CommitOptions, ResourceCommit, ResourceDifference, ResourceInfo, ResourceSource } from '../api.js';
import { noRegistryMessage } from '../node-resources.js';
import {
  findAbleToCompare,
  findAbleToRead,
  findAbleToTest,
  type Instances,
  requireGracePeriodSupport,
} from './legacy-routing.js';

/**
 * The service on each node that runs resources. Callers wait briefly for it, because a node that has just started is
 * still loading it.
 */
export const resourceService = {
  name: 'scalebus.resources',
  version: '1.0.0',
  absent: { code: 'not-found', text: noRegistryMessage, waitMs: 2000 },
} as const;

/** The `before` input, which applies documents only if the resources are still as their author saw them. */
export const beforeInput = optional(
  'by kind/name, the text that a resource must still have, as diff shows it; an empty one must not exist',
  map(text({ min: 0 }), { max: 10_000 }),
);

/** Header with the login that makes an unconfirmed change. An older node ignores it, and requires no confirmation. */
export const authorHeader = 'scalebus-author';

/**
 * The input of a commit, with `yes` to confirm a change that leaves no administrator. Only the console reads `yes`, for
 * commands that use a login.
 */
export type Confirmable<Input> = Input & CommitOptions & { readonly yes?: boolean };

/** Returns the options that are enabled in the input of a commit. For `apply`, each source carries them. */
export function readCommitOptions(input: unknown): CommitOptions {
  const isOn = (name: keyof CommitOptions): boolean => [input].flat().some((one) => readField(one, name) === true);
  return { ...(isOn('dryRun') && { dryRun: true }), ...(isOn('purge') && { purge: true }) };
}

/**
 * For a dry run or a purge, throws unless all nodes support it. An older node would commit a dry run, even if its
 * console only relays the request.
 */
export async function findAbleToCommit(input: unknown, instances: Instances): Promise<readonly string[] | undefined> {
  return Object.keys(readCommitOptions(input)).length === 0 ? undefined : requireGracePeriodSupport(await instances());
}

/** The resources to delete, each as `kind/name`. */
export type Deletion = readonly string[] | Confirmable<{ readonly ids: readonly string[] }>;

/** Returns the ids of a `Deletion` in either form. */
export function toIds(deletion: Deletion): readonly string[] {
  return hasIds(deletion) ? deletion.ids : deletion;
}

function hasIds(deletion: Deletion): deletion is Exclude<Deletion, readonly string[]> {
  return isRecord(deletion) && 'ids' in deletion;
}

/** Combines ids with the options of `input`. Without options it returns the plain array, which all releases accept. */
export function toDeletion(ids: readonly string[], input: unknown): Deletion {
  const options = readCommitOptions(input);
  return Object.keys(options).length === 0 ? ids : { ids, ...options };
}

/** Lists the resources. */
export const get = defineWire(
  resourceService,
  'get',
  call<{ readonly filter?: string }, readonly ResourceInfo[]>(idempotent),
);

/** Writes documents as one commit. */
export const apply = {
  ...defineWire(resourceService, 'apply', call<readonly Confirmable<ResourceSource>[], ResourceCommit>()),
  findAble: async (sources: readonly ResourceSource[], instances: Instances): Promise<readonly string[] | undefined> =>
    (await findAbleToCommit(sources, instances)) ?? findAbleToCompare(sources, instances),
};

/** Returns the changes that documents would make. */
export const diff = {
  ...defineWire(resourceService, 'diff', call<readonly ResourceSource[], readonly ResourceDifference[]>(idempotent)),
  findAble: findAbleToRead,
};

/** Tests the connections of the bridges among the documents, and changes nothing. */
export const test = {
  ...defineWire(resourceService, 'test', call<readonly ResourceSource[], readonly ConnectionTest[]>()),
  findAble: findAbleToTest,
};

/** Converts a request to sources. The file name includes the user, because the history shows it. */
export function toSources(
  input: Pick<ResourceSource, 'text' | 'before'>,
  { name }: Requester,
): readonly ResourceSource[] {
  return [
    {
      file: `console (${name})`,
      text: input.text,
      ...readCommitOptions(input),
      ...(input.before && { before: input.before }),
    },
  ];
}

/**
 * Calls a method that changes resources. The call is not cancelled with its request, so that the audit log gets the
 * result. Unless `isConfirmed`, the change must leave an administrator.
 */
export function commit<W extends Wire>(
  { node, caller }: OperationRequest,
  wire: W,
  input: WireInput<W>,
  isConfirmed = false,
): Promise<WireOutput<W>> {
  const headers = isConfirmed ? {} : { [authorHeader]: caller.principal.name };
  return callWire(node.rpc, wire, input, { timeoutMs: 30_000, headers });
}
