import { MqttDevice } from '../mqtt-device.ts';
import type { Workload } from '../workload.ts';
import { spread } from './activity.ts';
import { recordStream } from './devices.ts';

const history = '{ kind: history, name: pumps, products: [pump] }';

/** A pump reports at an edge. The hub collects its stream and its history. */
export const edge: Workload = {
  name: 'edge',
  resources: `${history}\n---\n{ kind: stream, name: all-pumps, sources: [{ edge: '*', stream: pumps }] }`,
  edgeResources: `${history}\n---\n{ kind: stream, name: pumps, topics: [/device/pump/*/message/**] }`,
  subjects: { device: ['pump/e1'], stream: ['all-pumps'] },
  start(context) {
    // A device that breaks its own connection is offline until it subscribes or sends. Without the subscription, its
    // final state would depend on whether a reconnect comes before or after its last report.
    const filters = ['pump/e1/command/+'];
    const pump = new MqttDevice(context.site, { clientId: 'e1', filters, reconnectMs: 1000, isAtEdge: true });
    return {
      prepare: () => pump.switchOn(),
      run: () => spread(context, 'reports', 40, (n) => pump.publish('pump/e1/report', { n }, 2)),
      finish: () => recordStream(context, 'all-pumps'),
    };
  },
};
