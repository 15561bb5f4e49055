/**
 * The client side of the RPC service that reads and changes resources, the YAML documents that the cluster runs.
 * Commands and other features use it.
 *
 * `defineWire` creates the typed descriptor of one RPC method.
 *
 * A command either calls the service directly, with the cluster key, or logs in at a node's web console, which relays
 * the call for that user.
 */
import { call } from '../../../cluster/rpc/contract.ts';
import { isRecord } from '../../../config/field-errors.ts';
import { map, text } from '../../../config/kinds.ts';
import { readField } from '../../../base/errors.ts';
import { callWire } from '../../../host/operations/call-nodes.ts';
import { optional } from '../../../host/operations/inputs.ts';
import type { Requester, OperationRequest } from '../../../host/operations/operation-request.ts';
import { defineWire, idempotent, type Wire, type WireInput, type WireOutput } from '../../../host/operations/wire.ts';
import type { ConnectionTest } from '../../../host/resource-kind.ts';
import type { CommitOptions, ResourceCommit, ResourceDifference, ResourceInfo, ResourceSource } from '../api.ts';
import { noRegistryMessage } from '../node-resources.ts';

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

/**
 * Header that asks the node to reject a change after which no administrator account is left. Its value is the login of
 * the user who makes the change. It is omitted if the user has confirmed the change with `--yes`.
 */
export const authorHeader = 'scalebus-author';

/**
 * The input of a commit. `yes` confirms a change even if it leaves no administrator. Only a console that relays the
 * call reads `yes`, and then omits `authorHeader`.
 */
export type Confirmable<Input> = Input & CommitOptions & { readonly yes?: boolean };

/** Returns the options that are enabled in the input of a commit. For `apply`, each source carries them. */
export function readCommitOptions(input: unknown): CommitOptions {
  const isOn = (name: keyof CommitOptions): boolean => [input].flat().some((one) => readField(one, name) === true);
  return { ...(isOn('dryRun') && { dryRun: true }), ...(isOn('purge') && { purge: true }) };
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

/** Combines ids with the options of `input`. Without options it returns the plain array. */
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
export const apply = defineWire(
  resourceService,
  'apply',
  call<readonly Confirmable<ResourceSource>[], ResourceCommit>(),
);

/** Returns the changes that documents would make. */
export const diff = defineWire(
  resourceService,
  'diff',
  call<readonly ResourceSource[], readonly ResourceDifference[]>(idempotent),
);

/** Tests the connections of the bridges among the documents, and changes nothing. */
export const test = defineWire(resourceService, 'test', call<readonly ResourceSource[], readonly ConnectionTest[]>());

/**
 * Wraps the YAML of an HTTP request as the one file (`ResourceSource`) to apply. The history shows file names, so the
 * name says which user sent it.
 */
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
 * Calls a method that changes resources, on behalf of a logged-in user. The call continues even if that user
 * disconnects, so that the audit log gets the result. Unless `isConfirmed`, a change that leaves no administrator is
 * rejected.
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
