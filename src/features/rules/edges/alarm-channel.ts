import type { FeatureHost } from '../../../host/feature.js';
import type { AlarmChannel } from '../../edge/api/alarm-channel.js';
import { alarmMirrorsOf } from './alarm-mirrors.js';
import { AlarmSender } from './alarm-sender.js';

/** Creates both ends of the channel that carries the alarms of an edge to its hub. */
export function createExtension(host: FeatureHost): AlarmChannel {
  return {
    runAtEdge: (open) => new AlarmSender(host).run(open),
    serveAtHub: (messages, edge) => alarmMirrorsOf(host).serve(messages, edge),
  };
}
