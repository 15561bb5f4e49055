import type { FeatureHost } from '../../../host/feature.ts';
import type { AlarmChannel } from '../../edge/api/alarm-channel.ts';
import { alarmMirrorsOf } from './alarm-mirrors.ts';
import { AlarmSender } from './alarm-sender.ts';

/** Creates both ends of the channel that carries the alarms of an edge to its hub. */
export function createExtension(host: FeatureHost): AlarmChannel {
  return {
    runAtEdge: (open) => new AlarmSender(host).run(open),
    serveAtHub: (messages, edge) => alarmMirrorsOf(host).serve(messages, edge),
  };
}
