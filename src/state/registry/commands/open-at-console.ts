import type { NodeCommandRuntime } from '../../../host/commands/command.ts';
import type { MemberView } from '../../../host/commands/guest-node.ts';
import { eachPage, type Rows } from '../../../host/operations/paging.ts';
import type { Registry, RegistryEvent, RegistryReadOptions } from '../api.ts';
import type { RegistryEntry, RegistryListing } from '../api/registry-backend.ts';
import type { CopySource } from '../client/copy-registry.ts';
import type { VoterStatus } from '../machine/responses.ts';
import type { VoterAdmin } from './change-voters.ts';

/** The registry operations that are also available through the console's HTTP API. */
export interface RegistryBasics extends VoterAdmin {
  readonly registry: Pick<Registry, 'get' | 'put' | 'delete'> & {
    list(path: string, options: RegistryReadOptions): Promise<{ readonly entries: readonly RegistryEntry[] }>;
  };
}

type VoterRow = { readonly address: string } & (VoterStatus | { readonly role: 'down'; readonly error: string });

/**
 * Watches a path through the console: a snapshot of its keys, and then their changes. With `afterRevision` there is no
 * snapshot.
 */
export async function* watchAtConsole(
  runtime: NodeCommandRuntime,
  path: string,
  afterRevision?: number,
): AsyncIterable<RegistryEvent> {
  let revision = afterRevision;
  if (revision === undefined) {
    // Read the revision before the keys, so that a concurrent change may be repeated but is never missed.
    const revisionQuery = new URLSearchParams({ path, limit: '1' });
    ({ revision } = await runtime.requestConsole<{ readonly revision: number }>(
      `registry?${revisionQuery.toString()}`,
    ));
    yield { type: 'snapshot', revision, ...(await openAtConsole(runtime).registry.list(path, {})) };
  }
  const query = new URLSearchParams({ path, afterRevision: String(revision) });
  yield* runtime.followConsole<RegistryEvent>(`registry/live?${query.toString()}`);
}

/**
 * Reads keys through the console for `registry copy`. Only an export of the whole registry includes secrets, and it is
 * audited. Requests outlast an interrupt, because the final pass runs after Ctrl-C.
 */
export function exportAtConsole({ requestConsole }: NodeCommandRuntime): CopySource {
  const options = { outlastsInterrupt: true };
  return {
    list: async (path) => {
      if (path === '/') return requestConsole<RegistryListing>('registry/export', {}, options);
      const query = `registry?${new URLSearchParams({ path }).toString()}`;
      const { revision, rows } = await requestConsole<Rows<RegistryEntry> & { readonly revision: number }>(
        query,
        undefined,
        options,
      );
      return { revision, entries: rows };
    },
  };
}

/**
 * Accesses the registry through the console, for a command that uses a login. The console checks permissions and audits
 * changes.
 */
export function openAtConsole({ requestConsole }: NodeCommandRuntime): RegistryBasics {
  const readPage = async (path: string, stale: boolean, after: string, limit: string) => {
    const query = new URLSearchParams({ path, stale: String(stale), after, limit });
    const { rows, hasMore } = await requestConsole<Rows<RegistryEntry>>(`registry?${query.toString()}`);
    return { rows, next: hasMore ? rows.at(-1)?.path : undefined };
  };
  return {
    registry: {
      list: async (path, { stale = false }) => {
        const entries: RegistryEntry[] = [];
        for await (const { rows } of eachPage((after) => readPage(path, stale, after, '500'))) entries.push(...rows);
        return { entries };
      },
      get: async (path, { stale = false } = {}) =>
        (await readPage(path, stale, '', '1')).rows.find((one) => one.path === path),
      put: async (path, value, { ifRevision } = {}) =>
        (await requestConsole<{ readonly revision: number }>('registry/put', { path, value, ifRevision })).revision,
      delete: (path, { ifRevision } = {}) => requestConsole('registry/delete', { path, ifRevision }),
    },
    voters: async () => {
      const rows = await requestConsole<readonly VoterRow[]>('registry/voters');
      return new Map(rows.map((row) => [row.address, row.role === 'down' ? new Error(row.error) : row]));
    },
    changeVoters: async (change, address) => {
      if (change === 'remove') return requestConsole('registry/voters/remove', { address });
      // The console connects only to members, so it takes a node name instead of an address.
      const member = (await requestConsole<readonly MemberView[]>('members')).find((one) => one.address === address);
      return requestConsole('registry/voters/add', { node: member?.name ?? '' });
    },
  };
}
