import type { Clock } from '../../base/clock.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { onGrid } from '../../base/time/grid.ts';
import { registerCertificates, readValidities, type Validity } from '../../io/tls/used-certificates.ts';
import type { BridgeFile } from './file/read-bridge.ts';

const periodMs = 60_000;

/**
 * Registers a bridge's certificates for the node's expiry check. They are reread periodically, because a single
 * connection can outlast their renewal.
 */
export function watchBridgeCertificates(clock: Clock, bridge: { readonly file: BridgeFile }): Unlisten {
  let validities: readonly Validity[] = [];
  let failures: readonly unknown[] = [];
  let lastPem = '';
  const read = async (): Promise<void> => {
    const { name: owner, servers } = bridge.file;
    const results = await Promise.allSettled(servers.map((server) => server.readTls()));
    failures = results.flatMap((result): unknown[] => (result.status === 'rejected' ? [result.reason] : []));
    const tlsOptions = results.flatMap((result) => (result.status === 'fulfilled' ? (result.value ?? []) : []));
    const pem = tlsOptions.flatMap(({ cert, ca }) => [cert, ca]).join();
    if (pem === lastPem) return;
    lastPem = pem;
    validities = Array.from(
      tlsOptions.flatMap((tls) => readValidities(tls)),
      (validity) => ({ ...validity, name: `${validity.name} of bridge ${owner}` }),
    );
  };
  void read();
  const cancel = onGrid(clock, periodMs, () => void read());
  const unregister = registerCertificates(
    clock,
    () => validities,
    () => failures,
  );
  return () => {
    cancel();
    unregister();
  };
}
