import { ClusterError, errorText, withoutCode } from '../../../base/errors.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { perNode } from '../../../host/host-of.ts';
import type { Placement } from '../../../state/placement/api.ts';
import { placementOf } from '../../../state/placement/feature.ts';
import { createLocalHost } from '../cluster/local-host.ts';
import type { Announced } from '../../edge/api/alarm-channel.ts';
import { checkAnnouncedAtEdge } from '../edges/announced-at-edge.ts';
import type { Alarm, ReceiverInfo, ReceiverTest } from '../api/rule-state.ts';
import { receiversContract } from './receiver-operations.ts';
import type { ReceiverSettings } from './receiver-settings.ts';
import { RunningReceiver } from './running-receiver.ts';
import type { QueueHost } from './stored-queue.ts';
import { isIsolated } from '../../../host/isolated.ts';

/** Returns the receivers of a node. Nothing is started until the first receiver exists. */
export const receiversOf = perNode('receivers', (host) => new NodeReceivers(host));

const noReceivers: ReadonlyMap<string, RunningReceiver> = new Map();

/**
 * The receivers that run on this node, by tenant. A receiver is a resource that sends alarms to a mailbox, a webhook or
 * a chat. This class starts and stops them, lets rules find their queues, and serves `receiver ls` and `receiver test`.
 */
class NodeReceivers implements QueueHost {
  readonly #host: FeatureHost;
  readonly #byTenant = new Map<string | undefined, Map<string, RunningReceiver>>();
  #isServed = false;

  constructor(host: FeatureHost) {
    this.#host = host;
  }

  placement(): Promise<Placement> {
    return placementOf(this.#host);
  }

  findReceivers(tenant: string | undefined): ReadonlyMap<string, RunningReceiver> {
    return this.#byTenant.get(tenant) ?? noReceivers;
  }

  /**
   * True if nothing may be sent, because this node is isolated or the tenant is blocked. Only a blocked tenant has a
   * `phase`.
   */
  isSuspended(tenant: string | undefined): boolean {
    if (isIsolated(this.#host)) return true;
    return tenant !== undefined && this.#host.parts.access.findTenant(tenant)?.phase !== undefined;
  }

  checkAnnouncedAtEdge(alarm: Alarm, line: string): Promise<Announced> | undefined {
    return checkAnnouncedAtEdge(this.#host, alarm, { line });
  }

  async start(name: string, settings: ReceiverSettings): Promise<RunningReceiver> {
    const [tenant, placement] = [findTenant(name), await this.placement()];
    const { codec } = createLocalHost(this.#host.parts);
    this.#registerService();
    const isSuspended = (): boolean => this.isSuspended(tenant);
    const receiver = new RunningReceiver(this.#host, settings, { name, codec, placement, isSuspended });
    this.#byTenant.set(tenant, (this.#byTenant.get(tenant) ?? new Map<string, RunningReceiver>()).set(name, receiver));
    return receiver;
  }

  async stop(name: string, isDeleted: boolean): Promise<void> {
    const receivers = this.#byTenant.get(findTenant(name));
    const receiver = receivers?.get(name);
    receivers?.delete(name);
    if (receivers?.size === 0) this.#byTenant.delete(findTenant(name));
    await receiver?.stop(isDeleted);
  }

  #registerService(): void {
    if (this.#isServed) return;
    this.#isServed = true;
    this.#host.rpc.register(
      receiversContract,
      { list: (input) => this.#list(input?.tenant), test: ({ name }) => this.#test(name) },
      { id: 'node' },
    );
  }

  /** Lists the receivers of a tenant or, for the operator, of all tenants. */
  #list(tenant: string | undefined): Promise<readonly ReceiverInfo[]> {
    const owners = tenant === undefined ? [...this.#byTenant.values()] : [this.findReceivers(tenant)];
    const all = owners.flatMap((receivers) => Array.from(receivers)).toSorted(([a], [b]) => (a < b ? -1 : 1));
    return Promise.all(all.map(([name, receiver]) => readInfo(name, receiver)));
  }

  async #test(name: string): Promise<ReceiverTest> {
    const receiver = this.findReceivers(findTenant(name)).get(name);
    if (receiver === undefined) throw new ClusterError('not-found', `there is no receiver ${name}`);
    const [{ status, ...result }] = await Promise.allSettled([receiver.test()]);
    const error = 'reason' in result ? { error: withoutCode(errorText(result.reason)) } : {};
    return { name, node: this.#host.name, isSent: status === 'fulfilled', ...error };
  }
}

async function readInfo(name: string, { queue, settings: { type } }: RunningReceiver): Promise<ReceiverInfo> {
  const [result] = await Promise.allSettled([queue.summarize()]);
  if (result.status === 'rejected') return { name, type, state: 'unknown', waiting: 0, failures: 0 };
  return { name, type, state: result.value.failures > 0 ? 'failing' : 'ready', ...result.value };
}
