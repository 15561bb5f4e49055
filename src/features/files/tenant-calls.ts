import { findOwnName } from '../../base/tenant-names.ts';
import { readName, type TenantCall } from '../../host/operations/tenant-call.ts';
import type { FileInfo } from './api.ts';
import type { NamedFile } from './wires.ts';

/** Converts the file name in a tenant's input to its cluster-wide form. */
export function toClusterFile<Input extends NamedFile>(input: Input, tenant: string): Input {
  return { ...input, name: readName(tenant, input.name) };
}

/** Converts a file's name to the form that its tenant sees. Returns `undefined` for the file of another tenant. */
export function findOwnFile<File extends NamedFile>(file: File, tenant: string): File | undefined {
  const name = findOwnName(tenant, file.name);
  return name === undefined ? undefined : { ...file, name };
}

/**
 * Adapts the `list` method to a tenant: adds the tenant's prefix to the query, and removes it from the names in the
 * result.
 */
export const listOfTenant: TenantCall<{ readonly prefix?: string }, readonly FileInfo[]> = {
  input: ({ prefix = '' }, tenant) => ({ prefix: readName(tenant, prefix) }),
  output: (files, tenant) => files.flatMap((file) => findOwnFile(file, tenant) ?? []),
};
