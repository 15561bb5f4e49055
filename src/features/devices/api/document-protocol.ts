/**
 * Resolves the field `protocol` of a resource document, such as a listener, to a device protocol. The field names a
 * built-in protocol, a profile (a protocol written in YAML), or a code module that comes with the document. Running a
 * module needs the node's `codeKey`.
 */
import type { Clock } from '../../../base/clock.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { defineDeviceProtocol } from '../gateway/define-device-protocol.ts';
import type { ProtocolDefinition } from './device-definition.ts';
import type { DeviceProtocol } from './device.ts';
import type { ResourceDocument } from '../../../host/resource-kind.ts';
import { importCode } from '../../../state/resources/api/resource-code.ts';
import { NodeClock } from '../../../io/nodejs/node-clock.ts';
import { assert } from '../../../base/assert.ts';
import { findSpelling, readAnySpelling } from '../../../config/similar-names.ts';

/** The part of a node's option `resources` that applies to listener documents. */
export interface ListenerResources {
  readonly codeKey?: string;
  readonly protocol?: DeviceProtocol;
}

/** The protocol that the field `protocol` of a resource names; `undefined` without that field. */
export async function protocolOfDocument(
  document: ResourceDocument,
  clock: Clock,
  codeKey: string | undefined,
): Promise<DeviceProtocol | undefined> {
  // `texts` has the fields as they were written, before type conversion. `findSpelling` also finds the key in another
  // spelling, such as a different letter case, which is refused below.
  const key = findSpelling('protocol', Object.keys(document.texts));
  if (key === undefined) return undefined;
  if (key !== 'protocol') throw new ClusterError('invalid-options', `${key}: write this field as protocol`);
  const fieldValue = document.texts[key];
  if (typeof fieldValue !== 'string' || !isModuleName(fieldValue)) {
    return (await import('../products/open-protocols.ts')).openProtocolField(document, clock);
  }
  const protocol = findExportedProtocol(await importCode(document, 'protocol', codeKey));
  if (protocol === undefined) throw new ClusterError('invalid-options', 'protocol: the module must export it');
  return protocol;
}

/**
 * Reads the fields `protocol` and `authenticate` of a resource without a node. No code of the document runs: a protocol
 * in a module is omitted, and a hook in a module is replaced by a stub that must not be called.
 */
export async function readWithoutCode(document: ResourceDocument): Promise<Record<string, unknown>> {
  const { protocol } = document.texts;
  const authenticate = readAnySpelling(document.texts, 'authenticate');
  const isModule = typeof protocol === 'string' && isModuleName(protocol) && document.files.has(protocol);
  return {
    protocol: isModule ? undefined : await protocolOfDocument(document, new NodeClock(), undefined),
    authenticate: document.files.has(String(authenticate))
      ? () => assert(false, 'a check logs nobody in')
      : authenticate,
  };
}

/** Whether a file name is that of a code module, rather than a profile. */
export function isModuleName(file: string): boolean {
  return /\.[cm]?[jt]s$/.test(file);
}

/** The export `protocol` of a module, or its default export. */
export function findExportedProtocol(exported: object): DeviceProtocol | undefined {
  const fallback = readField(exported, 'default');
  const found = [readField(exported, 'protocol'), readField(fallback, 'protocol'), fallback].find(
    (value): value is DeviceProtocol | ProtocolDefinition => typeof readField(value, 'decode') === 'function',
  );
  // A plain definition is wrapped here, because the module of a resource cannot import `defineDeviceProtocol`.
  return found === undefined || 'findCommandTarget' in found ? found : defineDeviceProtocol(found);
}
