import { after, type Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { decodeResponses, type VoterStatus } from '../machine/responses.ts';
import { encodeQueries } from '../machine/requests.ts';
import type { DialChannel } from './channel.ts';

const responseTimeoutMs = 3000;
const redialMs = 100;

/**
 * Fetches the state of the node at `address` in the embedded registry, such as its Raft role and the voters that it
 * knows, over a dedicated channel. With `enlist`, the node first starts a voter, so that a leader can add it. Resolves
 * with the status, or with the error if there is none.
 */
export function fetchStatus(
  { clock, dial }: { readonly clock: Clock; readonly dial: DialChannel },
  address: string,
  type: 'status' | 'enlist' = 'status',
): Promise<VoterStatus | ClusterError> {
  return new Promise((resolve) => {
    let endAttempt: (() => void) | undefined;
    const finish = (result: VoterStatus | ClusterError): void => {
      cancel();
      endAttempt?.();
      resolve(result);
    };
    const cancel = clock.setTimer(after(clock.now(), responseTimeoutMs), () => {
      finish(new ClusterError('unavailable', `the node at ${address} does not answer questions about the registry`));
    });
    const attempt = (): void => {
      const channel = dial(address, {
        message: (bytes) => {
          const [response] = decodeResponses(bytes) ?? [];
          if (response?.type === 'status') finish(response.status);
          else if (response?.type === 'error') finish(new ClusterError(response.code, response.message));
        },
        closed: (error) => {
          // A node closes incoming channels until it has loaded the registry module, so dial again.
          if (error === undefined) endAttempt = clock.setTimer(after(clock.now(), redialMs), attempt);
          else finish(error);
        },
      });
      endAttempt = () => channel.close();
      channel.send(encodeQueries([{ type, id: 0, subject: '', revision: 0 }]));
    };
    attempt();
  });
}

/** Repeats `fetchStatus` while it times out, until `timeoutMs` has passed. Any other error is returned immediately. */
export async function awaitStatus(
  links: Parameters<typeof fetchStatus>[0],
  address: string,
  timeoutMs: number,
): Promise<VoterStatus | ClusterError> {
  const { clock } = links;
  const endAt = after(clock.now(), timeoutMs);
  for (;;) {
    const attemptTimeoutAt = after(clock.now(), responseTimeoutMs);
    const status = await fetchStatus(links, address);
    if (!(status instanceof ClusterError) || clock.now() < attemptTimeoutAt || clock.now() >= endAt) return status;
  }
}

/**
 * Fetches the status of all voters. The voter list is taken from the `seedAddresses` node with the highest commit
 * index.
 */
export async function fetchVoterStatuses(
  links: Parameters<typeof fetchStatus>[0],
  seedAddresses: readonly string[],
): Promise<ReadonlyMap<string, VoterStatus | ClusterError>> {
  const responses = new Map<string, VoterStatus | ClusterError>();
  const fetchOne = async (address: string): Promise<readonly [string, VoterStatus | ClusterError]> => {
    const response = responses.get(address) ?? (await fetchStatus(links, address));
    responses.set(address, response);
    return [address, response];
  };
  const statuses = (await Promise.all(seedAddresses.map(fetchOne))).flatMap(([, one]) =>
    one instanceof ClusterError ? [] : one,
  );
  const [newest] = statuses.toSorted((left, right) => right.index - left.index);
  return new Map(await Promise.all((newest?.voters ?? seedAddresses).toSorted().map(fetchOne)));
}
