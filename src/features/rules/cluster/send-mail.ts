import { createHash } from 'node:crypto';
import { Socket } from 'node:net';
import { domainToASCII } from 'node:url';
import { ClusterError, errorText, readField } from '../../../base/errors.ts';
import { loadPeer } from '../../../io/nodejs/optional-peers.ts';
import type { Mail } from '../api/rule-services.ts';

/**
 * Sends a mail over a new connection, and calls `onWritten` when only the server's confirmation is outstanding. Rejects
 * with `rejected` if the server refuses the mail permanently, or accepts it for only some addresses. In the latter case
 * the error has `ran`, and `readDeferred` returns the addresses to retry.
 */
export async function sendMail(mail: Mail, signal: AbortSignal, onWritten?: () => void): Promise<void> {
  const { createTransport } = await loadPeer('nodemailer', 'mail');
  signal.throwIfAborted();
  const { user, password = '', tls, from, to, subject, text, id } = mail;
  const server = readServer(mail.server);
  // A password is sent to another machine only over TLS.
  const requireTLS = !['localhost', '127.0.0.1', '::1'].includes(server.host);
  const login = user === undefined ? {} : { auth: { user, pass: password }, requireTLS };
  const socket = new Socket();
  signal.addEventListener('abort', () => socket.destroy(), { once: true });
  const identity =
    id === undefined ? {} : { messageId: `<${createHash('sha256').update(id).digest('hex').slice(0, 32)}@scalebus>` };
  const transport = createTransport({ ...server, ...login, ...(tls && { tls, requireTLS: true }), socket });
  transport.use('stream', ({ message }, done) => {
    message.processFunc((content) => content.once('end', () => onWritten?.()));
    done();
  });
  const sent = await transport.sendMail({ from, to: [...to], subject, text, ...identity }).catch((error: unknown) => {
    const code = isPermanent(error) && listDeferred(error).length === 0 ? 'rejected' : 'unavailable';
    throw new ClusterError(code, `the mail server ${server.host} did not take the mail: ${errorText(error)}`);
  });
  if (sent.rejected.length > 0) throw toPartialFailure(to, sent.rejected, listDeferred(sent));
}

/** `rejected` has all addresses that the server did not accept, and `deferred` those of them that may be retried. */
function toPartialFailure(
  to: readonly string[],
  rejected: readonly string[],
  deferred: readonly string[],
): ClusterError {
  const lists = { refused: rejected.filter((address) => !deferred.includes(address)), deferred };
  const parts = Object.entries(lists).flatMap(([verb, list]) => (list.length > 0 ? `${verb} ${list.join(', ')}` : []));
  const keys = new Set(deferred.map((address) => toComparable(address)));
  const details = { deferred: to.filter((address) => keys.has(toComparable(address))) };
  return new ClusterError('rejected', `the mail server ${parts.join(', and ')}`, { ran: true, details });
}

/**
 * Normalizes an address. The mail client reports addresses as it sent them, with the domain in lower case or Punycode.
 */
function toComparable(address: string): string {
  return address.replace(/[^@]*$/, (domain) => domainToASCII(domain) || domain);
}

/**
 * A 5xx reply is permanent, and a 4xx reply is temporary (RFC 5321, 4.2.1). The mail client rejects a malformed address
 * without asking the server, which is permanent too.
 */
function isPermanent(error: unknown): boolean {
  const isMalformed = readField(error, 'code') === 'EENVELOPE' && readField(error, 'command') === 'API';
  return isMalformed || Number(readField(error, 'responseCode')) >= 500;
}

function listDeferred(result: unknown): readonly string[] {
  const errors = readField(result, 'rejectedErrors');
  return Array.isArray(errors)
    ? errors.filter((one) => !isPermanent(one)).map((one) => String(readField(one, 'recipient')))
    : [];
}

function readServer(text: string): { readonly host: string; readonly port: number; readonly secure: boolean } {
  if (!/^smtps?:\/\/[^@]+$/i.test(text) || !URL.canParse(text)) {
    throw new ClusterError('invalid-options', 'give the mail server as smtp://HOST:PORT or smtps://HOST:PORT');
  }
  const { protocol, hostname, port } = new URL(text);
  const secure = protocol === 'smtps:';
  const defaultPort = secure ? 465 : 587;
  return { host: hostname.replaceAll(/[[\]]/g, ''), port: port === '' ? defaultPort : Number(port), secure };
}
