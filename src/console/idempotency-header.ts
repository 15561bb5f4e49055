/** Decides what the header `Idempotency-Key` means for an HTTP request. See docs/decisions/0212-keys-are-honoured.md. */
import { createHash } from 'node:crypto';
import { keyLengthMax } from '../cluster/rpc/call-fields.ts';
import { isKeyRefusal, keyRefusal, optionalKeyHeader } from '../cluster/rpc/idempotency-key.ts';
import type { Operation } from '../host/operations/operation.ts';
import type { RequestKey } from '../host/operations/request-key.ts';
import type { Caller } from '../node/logins/caller.ts';
import { type ConsoleRequest, readHeader } from './http-message.ts';

/**
 * Runs an operation with the key of its request. A POST whose key cannot be honoured is refused, unless its sender has
 * declared the key optional.
 */
export function runWithKey(
  request: ConsoleRequest,
  { takesKey, http }: Operation,
  caller: Caller,
  run: (key: RequestKey | undefined) => unknown,
): unknown {
  // The IETF draft puts the key in quotes, and most clients do not.
  const text = readHeader(request, 'idempotency-key')?.replace(/^"(.*)"$/, '$1');
  if (text === undefined || request.method !== 'POST') return run(undefined);
  const isOptional = readHeader(request, optionalKeyHeader.name) === optionalKeyHeader.value;
  if (takesKey !== true || text === '' || text.length > keyLengthMax) {
    if (isOptional) return run(undefined);
    const message =
      takesKey === true
        ? `the header Idempotency-Key must have 1 to ${keyLengthMax} characters`
        : `${http} cannot honour the header Idempotency-Key; send the request without it`;
    throw keyRefusal('invalid-options', message);
  }
  const digest = createHash('sha256')
    .update(JSON.stringify([caller.tenant, caller.name, text]))
    .digest('hex');
  return Promise.try(run, { text, id: digest.slice(0, 32), isOptional }).catch((error: unknown) => {
    if (isOptional && isKeyRefusal(error)) return run(undefined);
    throw error;
  });
}
