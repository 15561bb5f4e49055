/**
 * The *initial key* is the data key that a node has had, as its only one, since its data directory was new, without any
 * sign of a secret that is not encrypted with it. A node records a completed conversion only when all members have had
 * the same key for some time. Until then, the initial key tells a restarted node that it has nothing to warn of.
 */
import { bytesToText, textToBytes } from '../../base/text.ts';
import type { FeatureHost } from '../feature.ts';
import { secretsTable } from './key-agreement.ts';

const entryKey = 'initial';

export function readInitialKey({ storage }: FeatureHost): string | undefined {
  const stored = storage?.state.table(secretsTable).get(entryKey);
  return stored && bytesToText(stored);
}

/** Stores the id of the initial key, or deletes it. */
export function storeInitialKey(host: FeatureHost, keyId: string | undefined): void {
  const change = { table: secretsTable, key: entryKey, ...(keyId !== undefined && { value: textToBytes(keyId) }) };
  try {
    if (readInitialKey(host) !== keyId) host.storage?.state.write([change], 'reserve');
  } catch (error) {
    // The disk may be full, or the node may have closed its storage during a round. The storage reports its own errors,
    // and no encryption or erasure depends on this entry.
    host.environment.logger.debug('the initial data key was not stored', { error });
  }
}
