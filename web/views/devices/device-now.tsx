import type { VNode } from 'preact';
import { keyToPath, leavesOf } from '../../../src/base/value-paths.ts';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import { findReasonText } from '../../../src/features/rules/api/alarm-value.ts';
import type { Alarm } from '../../../src/features/rules/api/rule-state.ts';
import { timeToText } from '../../data/format.ts';
import { Badge, Text } from '../../ui/basics.tsx';
import { listAlarmedProperties, putFirst } from '../history/chart-marks.ts';
import { describeProperty } from '../history/history-series.ts';
import { findOwn, valueToText } from './model-values.ts';

/** Limits that make the summary fit the first screen of a phone. The cards below it show all alarms and values. */
const [alarmsMax, valuesMax] = [3, 6];

/** Summary of a device: its active alarms and latest values. `alarms` must be sorted with the most urgent first. */
export function DeviceNow({
  device,
  product,
  alarms,
  properties = {},
}: {
  device: string;
  product: ProductModel | undefined;
  alarms: readonly Alarm[];
  properties: Readonly<Record<string, unknown>> | undefined;
}): VNode {
  const alarmedProperties = listAlarmedProperties(alarms);
  // Flattens nested properties into their scalar values, in the order of the product's model.
  const values = Object.keys({ ...product?.properties, ...properties })
    .flatMap((name) => Array.from(leavesOf(keyToPath(name), findOwn(properties, name))))
    .flatMap(([property, value]) => (value === undefined || typeof value === 'object' ? [] : { property, value }));
  return (
    <>
      {alarms.slice(0, alarmsMax).map((alarm) => (
        <p key={alarm.id}>
          <Badge of={alarm.severity} />{' '}
          <b>
            <Text of={findReasonText(alarm) ?? ''} />
          </b>{' '}
          <span class="muted">
            <Text of={alarm.rule} />, since {timeToText(alarm.raisedMs)}
          </span>
        </p>
      ))}
      {values.length > 0 && (
        <dl class="card device-now">
          {putFirst(values, alarmedProperties)
            .slice(0, valuesMax)
            .map(({ property, value }) => {
              const { title, unit = '' } = describeProperty(product ? [product] : [], { device, property });
              return (
                <div key={property}>
                  <dt>
                    <Text of={title} max={60} />
                  </dt>
                  <dd class={alarmedProperties.includes(property) ? 'losses' : undefined}>
                    <Text of={`${valueToText(value, findOwn(product?.properties, property))} ${unit}`} max={40} />
                  </dd>
                </div>
              );
            })}
        </dl>
      )}
    </>
  );
}
