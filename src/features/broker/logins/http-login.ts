import { allRights, badCredentials, type BrokerAuthenticate, nextLogin } from '../access.js';
import { aclToRights } from '../access/topic-rules.js';
import { findAddress } from '../../../core/address.js';
import { ByteWriter, emptyBytes } from '../../../core/bytes.js';
import { ClusterError, readField } from '../../../core/errors.js';
import { bytesToText } from '../../../core/text.js';
import type { HttpLogin } from './login-options.js';

/** Asks a service about each client. Request and answer have the fields that services for EMQX use. */
export function createHttpLogin({ url, headers, timeoutMs = 5000 }: HttpLogin): BrokerAuthenticate {
  return async ({ clientId, user, password = emptyBytes, remote }) => {
    const peerhost = findAddress(remote)?.host;
    const response = await fetch(url, {
      method: 'POST',
      headers: { 'content-type': 'application/json', ...headers },
      body: JSON.stringify({ clientid: clientId, username: user ?? '', password: bytesToText(password), peerhost }),
      // A redirect would take the password to another server.
      redirect: 'error',
      signal: AbortSignal.timeout(timeoutMs),
    });
    const answer = await readAnswer(response);
    const [result, acl, expiry] = ['result', 'acl', 'expire_at'].map((name) => readField(answer, name) ?? undefined);
    if (result === 'ignore') return nextLogin;
    if (result === 'deny') return badCredentials;
    if (result !== 'allow') throw fault('no result: allow, deny or ignore');
    const admission = { kind: 'admitted', ...(typeof expiry === 'number' ? { untilMs: expiry * 1000 } : {}) } as const;
    if (readField(answer, 'is_superuser') === true) return { ...admission, ...allRights };
    return acl === undefined ? admission : { ...admission, ...aclToRights(acl, { clientId, user }) };
  };
}

const answerBytesMax = 262_144;

async function readAnswer({ status, body }: Response): Promise<unknown> {
  const bytes = new ByteWriter(256);
  const chunks: AsyncIterable<Uint8Array> | readonly Uint8Array[] = body ?? [];
  for await (const chunk of chunks) {
    bytes.bytes(chunk);
    if (bytes.length > answerBytesMax) throw fault(`more than ${answerBytesMax} bytes`);
  }
  if (status === 204) return { result: 'allow' };
  if (status === 401 || status === 403) return { result: 'deny' };
  if (status !== 200) throw fault(`the status ${status}`);
  return JSON.parse(bytesToText(bytes.view()));
}

function fault(what: string): ClusterError {
  return new ClusterError('unavailable', `the answer of the login service has ${what}`);
}
