/** Compares the contract of a caller with that of an instance, which is one registration of a service on one node. */
import { isSystemService } from '../access/system-names.ts';
import type { ServiceDescription } from './api.ts';
import { majorOf } from './contract.ts';
import { satisfiesVersion } from './machine/versions.ts';

/** How an instance differs from the contract of a caller. */
export interface ContractMismatch {
  readonly why: string;
  /** True if no method can be called, false if only some cannot. */
  readonly affectsAllMethods: boolean;
}

/** Compares an instance with the contract of a caller. An instance may have more methods than the caller knows. */
export function findMismatch(expected: ServiceDescription, offered: ServiceDescription): ContractMismatch | undefined {
  const why = findVersionError(expected, offered);
  if (why !== undefined) return { why, affectsAllMethods: true };
  if (expected.hash === offered.hash) return undefined;
  const names = Object.keys(expected.methods);
  const errors = names.flatMap((name) => findMethodError(expected, offered, name) ?? []);
  if (errors.length === 0) return undefined;
  return { why: errors.join('; '), affectsAllMethods: errors.length === names.length };
}

/** Returns why a caller cannot use one method of an instance, or `undefined` when it can. */
export function findIncompatibility(
  expected: ServiceDescription,
  offered: ServiceDescription,
  method: string,
): string | undefined {
  return findVersionError(expected, offered) ?? findMethodError(expected, offered, method);
}

/** The hash of a description that stands for a call by name, which has no version of its own. */
export const noHash = -1;

/**
 * An instance must satisfy the caller's version, or its schemas could drop fields. A call by name, and one of a built-in
 * service, need only the same major version: nodes of two releases call each other in both directions.
 */
function findVersionError(
  { name, version, hash }: ServiceDescription,
  offered: ServiceDescription,
): string | undefined {
  const isSuitable =
    hash === noHash || isSystemService(name)
      ? majorOf(version) === majorOf(offered.version)
      : satisfiesVersion(offered.version, version);
  return isSuitable ? undefined : `version ${offered.version} is served, ${version} is expected`;
}

function findMethodError(
  expected: ServiceDescription,
  { methods, version }: ServiceDescription,
  name: string,
): string | undefined {
  const method = expected.methods[name];
  const offeredMethod = methods[name];
  if (method === undefined) return undefined;
  if (offeredMethod === undefined) return `method ${name} is not served by version ${version}`;
  if (offeredMethod.kind !== method.kind) {
    return `method ${name} is a ${offeredMethod.kind}, a ${method.kind} is expected`;
  }
  return offeredMethod.raw === method.raw
    ? undefined
    : `method ${name} is ${offeredMethod.raw ? 'raw' : 'not raw'} there`;
}
