import type { VNode } from 'preact';
import type { SessionInfo } from '../../../src/console/access/session-answers.js';
import { hasFields } from '../../../src/core/value-paths.js';
import { readingToText } from '../../data/format.js';
import { linkTo } from '../../data/place.js';
import { Link, Text, Value } from '../../ui/basics.js';

/** Which alarms a list shows. An empty field selects all. */
export interface AlarmFilter {
  readonly rule?: string;
  readonly device?: string;
  readonly severity?: string;
}

/** The name of a rule, which leads to it if the session may see rules. */
export function RuleLink({ rule, session }: { rule: string; session: SessionInfo }): VNode {
  return session.view.includes('rules') ? (
    <Link of={rule} href={linkTo('rules', { name: rule })} />
  ) : (
    <Text of={rule} />
  );
}

/** What an alarm is about: its device, and its key if that says more. */
export function Subject({
  device,
  name = '',
  session,
}: {
  device: string | undefined;
  name?: string;
  session: SessionInfo;
}): VNode {
  if (device === undefined) return <Text of={name || '–'} />;
  const saysMore = name !== '' && name !== device && !device.endsWith(`/${name}`);
  return (
    <>
      {session.view.includes('devices') ? (
        <Link of={device} href={linkTo('devices', { device })} />
      ) : (
        <Text of={device} />
      )}
      {saysMore && (
        <div class="muted">
          <Text of={name} />
        </div>
      )}
    </>
  );
}

/** The value of an alarm. Of a report only the properties are news. */
export function AlarmValue({ of }: { of: unknown }): VNode {
  const isReport = typeof of === 'object' && of !== null && 'device' in of && 'properties' in of;
  const value = isReport ? of.properties : of;
  const fields = hasFields(value) ? Object.entries(value) : [];
  const line = fields
    .map(([name, one]) => `${name} ${typeof one === 'number' ? readingToText(one) : JSON.stringify(one)}`)
    .join(', ');
  return line === '' || line.length > 80 ? <Value of={value} /> : <Text of={line} />;
}
