/**
 * The cells that the console's alarm tables share: the rule that raised an alarm, what the alarm is about, and why it
 * was raised.
 */
import type { VNode } from 'preact';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import {
  addsToReason,
  type AlarmCause,
  findReasonText,
  findValueText,
} from '../../../src/features/rules/api/alarm-value.ts';
import { hasFields } from '../../../src/base/value-paths.ts';
import { toVisible } from '../../data/format.ts';
import { linkTo } from '../../data/routing.ts';
import { Link, Text, Value } from '../../ui/basics.tsx';
import { findOwn, titleOf, valueWithUnit } from '../devices/model-values.ts';
import type { DeviceCaption } from './alarm-info.ts';

/** Filter of an alarm list. An empty field matches all alarms. */
export interface AlarmFilter {
  readonly rule?: string;
  readonly device?: string;
  readonly severity?: string;
}

/** Shows the name of a rule, as a link if the session may view rules. */
export function RuleLink({ rule, session }: { rule: string; session: SessionInfo }): VNode {
  return session.view.includes('rules') ? (
    <Link of={rule} href={linkTo('rules', { name: rule })} />
  ) : (
    <Text of={rule} />
  );
}

/**
 * Shows what an alarm is about: its device, with the device's labels. `name` is the alarm's key, the string by which
 * its rule separates alarms. The key is shown if there is no device, or if it differs from the device's name and id.
 */
export function Subject({
  device,
  name = '',
  labels: { displayName, line = '' } = { line: '' },
  session,
}: {
  device: string | undefined;
  name?: string;
  labels?: DeviceCaption | undefined;
  session: SessionInfo;
}): VNode {
  if (device === undefined) return <Text of={name || '–'} />;
  const showsKey = name !== '' && name !== device && !device.endsWith(`/${name}`);
  const labels = [displayName && device, line].filter(Boolean).join(', ');
  return (
    <>
      {session.view.includes('devices') ? (
        <Link of={displayName ?? device} href={linkTo('devices', { device })} />
      ) : (
        <Text of={device} />
      )}
      {labels !== '' && (
        <div class="muted">
          <Text of={labels} max={80} />
        </div>
      )}
      {showsKey && (
        <div class="muted">
          <Text of={name} />
        </div>
      )}
    </>
  );
}

/** Shows why an alarm was raised, and its value if that adds information. */
export function AlarmReason({ of, product }: { of: AlarmCause; product?: ProductModel | undefined }): VNode {
  const reason = findReasonText(of);
  return (
    <>
      {reason !== undefined && (
        <p>
          <b>
            <Text of={reason} max={400} />
          </b>
        </p>
      )}
      {addsToReason(of) && <AlarmValue of={of.value} product={product} />}
    </>
  );
}

/**
 * Shows the value of an alarm. For a report or an aggregate it shows only the `properties`, with the units of the
 * product model. Other values have no units.
 */
function AlarmValue({ of, product }: { of: unknown; product?: ProductModel | undefined }): VNode {
  const isReport = hasFields(of) && 'properties' in of && ('device' in of || 'timeMs' in of);
  const value = isReport ? of['properties'] : of;
  const fields = Object.entries(hasFields(value) ? value : {}).map(([name, one]) => {
    const model = isReport ? findOwn(product?.properties, name) : undefined;
    return `${titleOf(name, model)} ${valueWithUnit(one, model)}`;
  });
  const text = findValueText(of);
  const lines = text === undefined ? fields : [text];
  const line = lines.join(', ');
  if (line === '') return <Value of={value} />;
  if (line.length <= 80) return <Text of={line} />;
  return (
    <details class="value">
      <summary>
        <Text of={`${line.slice(0, 80)}…`} />
      </summary>
      <pre>{toVisible(lines.join('\n'), 20_000)}</pre>
    </details>
  );
}
