import type { BusEvent } from '../../../cluster/bus/api.ts';
import { createSubscriptionFilter } from '../../../cluster/bus/subscription-filter.ts';
import { readField } from '../../../base/errors.ts';
import { toClusterName } from '../../../base/tenant-names.ts';
import type { HostNode } from '../../../host/host-node.ts';
import type { DeviceInfo } from '../../devices/api.ts';
import { eachPageOfDevices, findStateName, readLatest } from '../../devices/api/device-attributes.ts';
import { refToName } from '../../devices/api/device-names.ts';
import { findProducts, findVisibleDevice } from '../attributes/device-topics.ts';
import { reportEnd } from '../attributes/attribute-names.ts';
import type { DeviceFeed } from '../state/rule-host.ts';

/** Devices per page of the directory. A total fetches the values of all devices of a page concurrently. */
const pageLength = 100;

/**
 * Creates the view of the device directory for rules with `total`, which aggregate the latest values of many devices.
 * It lists the devices whose reports match the rule's topic patterns, follows their changes, and reads their values. It
 * shows only the devices that `tenant` may see. `undefined` stands for the operator of the cluster.
 */
export function createDeviceFeed(node: HostNode, tenant: string | undefined): DeviceFeed {
  const toFilter = (patterns: readonly string[]): ((info: Pick<DeviceInfo, 'device' | 'edge'>) => boolean) => {
    const filter = createSubscriptionFilter(patterns);
    return (info) => {
      const visibleDevice = findVisibleDevice(node, tenant, info);
      // `root` is the topic prefix of the device, and `reportEnd` the suffix of the topic of its reports.
      return visibleDevice !== undefined && filter.accepts(visibleDevice.root + reportEnd);
    };
  };
  return {
    follow: (patterns, onChange, onStale) => {
      const isSelected = toFilter(patterns);
      const onState = (event: BusEvent): void => {
        // `edge` names the remote cluster through which the device is connected, if any.
        const [device, edge] = [findStateName(event), readField(event.value, 'edge')];
        if (device === undefined || !isSelected({ device, ...(typeof edge === 'string' && { edge }) })) return;
        const labels = Object.entries(readField(event.value, 'labels') ?? {});
        onChange({ device, labels: Object.fromEntries(labels.map(([name, text]) => [name, String(text)])) });
      };
      const onLoss = (): void => onStale('loss');
      const options = { id: 'devices of a total', onGap: onLoss, onDropped: onLoss };
      const states = node.bus.subscribe('/device-state/*/*', onState, options);
      // A change of membership can hide changes of the directory: a node can die between a change and its announcement,
      // and a joining node can bring stored devices. `epoch` changes when a node restarts under the same name.
      const listMembers = (): string => String(node.members().map(({ name, epoch }) => `${name} ${epoch}`));
      let members = listMembers();
      const memberSubscription = node.members$.subscribe(() => {
        if (members !== listMembers()) onStale('members');
        members = listMembers();
      });
      return {
        ready: states.ready({ scope: 'cluster' }).catch(() => onStale('members')),
        stop: () => {
          states.stop();
          memberSubscription.unsubscribe();
        },
      };
    },
    async *list(patterns) {
      // List only the products that the patterns name. `undefined` means that they can match any product.
      const products = findProducts(createSubscriptionFilter(patterns).patterns);
      const selectors = products?.map((product) => refToName({ product, id: '*' })) ?? ['*'];
      const [scope, isSelected] = [selectors.map((selector) => toClusterName(tenant, selector)), toFilter(patterns)];
      for await (const page of eachPageOfDevices(node, scope, pageLength)) yield page.filter(isSelected);
    },
    read: (device) => readLatest(node, device),
  };
}
