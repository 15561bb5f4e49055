import { ClusterError } from '../../base/errors.ts';
import { findMqttTenant, findTenant } from '../../base/tenant-names.ts';
import { shareTurns } from '../../base/time/turns.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { TenantPart, TenantSearch } from '../../host/tenant-part.ts';
import { reportUnowned, readStoredRecords } from '../../state/placement/api/role-remains.ts';
import type { Broker } from './broker.ts';
import { keyPrefixes } from './machine/slot/records.ts';
import { delayedKeyPrefix, findDelayedTopic } from './machine/slot/slot-delayed.ts';
import { brokerContract } from './operations.ts';
import { runningBrokersOf } from './running-brokers.ts';

/**
 * Returns the broker's contribution to the search for the data of tenants, by which a tenant's storage is measured and
 * its data is deleted with it. The broker has sessions with their wills and queues, and retained and delayed messages.
 *
 * Each item is reported with its tenant and a function that removes it. `search.reportLocal` is for an item that only
 * this node reports, and `search.reportShared` for one that several nodes may report.
 */
export function createExtension(host: FeatureHost): TenantPart {
  return async (search) => {
    for (const broker of runningBrokersOf(host)) await searchSlots(host, broker, search);
    if (host.rpc.instances(brokerContract).length === 0) await searchDataDirectory(host, search);
  };
}

/**
 * Searches the records of a running broker. They are partitioned by hash into slots, and each node searches only the
 * slots that it owns. The first character of a record's key is its kind, and the rest is its client id or topic.
 */
async function searchSlots(host: FeatureHost, { slots }: Broker, search: TenantSearch): Promise<void> {
  // `shareTurns` returns a loop function that yields to the event loop now and then.
  const forEachSliced = shareTurns(host.parts.clock);
  // `placedRole` manages which node owns each slot. The search is marked incomplete if some slot has no owner.
  reportUnowned(host, search, slots.placedRole);
  for (const index of Array.from(slots.placedRole.owned())) {
    await forEachSliced(slots.placedRole.records(index), ([key, value]) => {
      const name = key.slice(1);
      if (key.startsWith(keyPrefixes.client)) {
        search.reportLocal('MQTT sessions', findTenant(name), () =>
          slots.change(index, ({ clients }) => {
            const client = clients.all.get(name);
            if (client !== undefined) clients.revoke(client);
          }),
        );
      } else if (key.startsWith(delayedKeyPrefix)) {
        const tenant = findMqttTenant(findDelayedTopic(value) ?? '');
        search.reportLocal(
          'delayed messages',
          tenant,
          () => slots.change(index, ({ delayed }) => delayed.delete(key)),
          value.length,
        );
      } else if (key.startsWith(keyPrefixes.retained)) {
        search.reportLocal(
          'retained messages',
          findMqttTenant(name),
          () => slots.change(index, ({ retained }) => retained.delete(key)),
          value.length,
        );
      }
    });
  }
}

/**
 * Searches the records in the data directory when no broker runs, because the next broker would load them. Their
 * removal fails, because only a broker can change them on all their replicas.
 */
function searchDataDirectory(host: FeatureHost, search: TenantSearch): Promise<void> {
  return shareTurns(host.parts.clock)(readStoredRecords(host, 'mqtt'), ([key, value]) => {
    if (key.startsWith(keyPrefixes.client)) {
      search.reportShared('MQTT sessions', findTenant(key.slice(1)), throwNoBroker);
    } else if (key.startsWith(delayedKeyPrefix)) {
      search.reportShared('delayed messages', findMqttTenant(findDelayedTopic(value) ?? ''), throwNoBroker);
    } else if (key.startsWith(keyPrefixes.retained)) {
      search.reportShared('retained messages', findMqttTenant(key.slice(1)), throwNoBroker);
    }
  });
}

function throwNoBroker(): never {
  throw new ClusterError('unavailable', 'no MQTT broker runs: start it again');
}
