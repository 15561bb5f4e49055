import type { InlineRule } from 'scalebus';
import { charger } from './contracts.ts';

export const overheating: InlineRule = {
  name: 'overheating',
  from: charger.reports.topic,
  each: 'device',
  alarm: { raise: 'value.properties.temperature > 70', clear: 'value.properties.temperature < 60' },
  command: {
    product: charger.name,
    device: '{device}',
    name: 'limit',
    input: { amperes: 'alarm.active ? 6 : 32' },
    ifOffline: 'keep',
  },
};
