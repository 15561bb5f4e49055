/**
 * Creates and verifies the tokens of signed URLs, with which a device downloads a file without a login. A token names a
 * *content*, which is the bytes of one version of a file, and is signed with that content's own key.
 */
import { base64ToBytes, bytesToBase64 } from '../../base/base64.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Secrets } from '../../base/secrets.ts';
import { bytesToHex, hexInto } from '../../io/storage/machine/log-id.ts';

/** A parsed token of a signed URL (`ticket` in the API). Its signature is not verified yet. */
export interface SignedToken {
  readonly content: string;
  readonly bytes: Uint8Array;
}

/**
 * Layout of a token: the content id (9 bytes), the expiry in Unix seconds (4 bytes), and the first 88 bits of an HMAC
 * of both.
 */
const [contentBytes, signedBytes, tokenBytes] = [9, 13, 24];

/** Creates the 32-character token that gives access to a content until `expiresMs`. */
export function createSignedToken(secrets: Secrets, content: string, key: Uint8Array, expiresMs: number): string {
  const bytes = new Uint8Array(tokenBytes);
  hexInto(content, bytes, 0);
  new DataView(bytes.buffer).setUint32(contentBytes, Math.ceil(expiresMs / 1000));
  bytes.set(sign(secrets, key, bytes), signedBytes);
  return bytesToBase64(bytes).replaceAll('+', '-').replaceAll('/', '_');
}

/** Parses a token. Throws `not-found` if it is malformed. */
export function parseSignedToken(text: unknown): SignedToken {
  if (typeof text !== 'string' || !/^[\w-]{32}$/.test(text)) throw noContentError();
  const bytes = base64ToBytes(text.replaceAll('-', '+').replaceAll('_', '/'));
  return { content: bytesToHex(bytes, 0, contentBytes), bytes };
}

/**
 * Verifies a token. Throws `not-found` for a wrong signature, and `unauthorized` for a valid token that has expired.
 */
export function verifySignedToken(secrets: Secrets, { bytes }: SignedToken, key: Uint8Array, wallMs: number): void {
  if (!secrets.isEqual(sign(secrets, key, bytes), bytes.subarray(signedBytes))) throw noContentError();
  if (wallMs < 1000 * new DataView(bytes.buffer).getUint32(contentBytes)) return;
  throw new ClusterError('unauthorized', 'the signed URL or ticket has expired: ask for a new one');
}

/**
 * Creates the single error for both an invalid token and a missing content, so that an unauthenticated client learns
 * nothing.
 */
export function noContentError(): ClusterError {
  return new ClusterError('not-found', 'the signed URL or ticket is wrong, or its file was replaced or removed');
}

function sign(secrets: Secrets, key: Uint8Array, token: Uint8Array): Uint8Array {
  return secrets.hmac(key, token.subarray(0, signedBytes)).subarray(0, tokenBytes - signedBytes);
}
