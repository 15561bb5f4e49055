import type { NodeEnvironment } from '../host/environment.ts';
import type { ResolvedNodeOptions } from './options/node-options.ts';
import { createNodeEnvironment } from './node-environment.ts';

/** The environment of a client that never listens. It reads its certificates once. Rejects with `invalid-options`. */
export async function createGuestEnvironment(options: ResolvedNodeOptions): Promise<NodeEnvironment> {
  const { tls } = options;
  if (tls === undefined) return createNodeEnvironment({}, options);
  const { readCertificates } = await import('../io/tls/certificates.ts');
  return createNodeEnvironment({}, { ...options, tls: { ...tls, ...(await readCertificates(tls)) } });
}
