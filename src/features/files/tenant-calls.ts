import { findOwnName } from '../../base/tenant-names.js';
import { readName, type TenantCall } from '../../host/operations/tenant-call.js';
import type { FileInfo } from './api.js';
import type { NamedFile } from './wires.js';

/** The input of a method about one file. */
export function toClusterFile<Input extends NamedFile>(input: Input, tenant: string): Input {
  return { ...input, name: readName(tenant, input.name) };
}

/** A file as its tenant knows it; `undefined` for that of another one. */
export function findOwnFile<File extends NamedFile>(file: File, tenant: string): File | undefined {
  const name = findOwnName(tenant, file.name);
  return name === undefined ? undefined : { ...file, name };
}

/** `list` for a tenant. */
export const listOfTenant: TenantCall<{ readonly prefix?: string }, readonly FileInfo[]> = {
  input: ({ prefix = '' }, tenant) => ({ prefix: readName(tenant, prefix) }),
  output: (files, tenant) => files.flatMap((file) => findOwnFile(file, tenant) ?? []),
};
