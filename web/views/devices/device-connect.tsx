import type { VNode } from 'preact';
import { useRef, useState } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { DeviceInfo } from '../../../src/features/devices/api.ts';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import type { FleetListeners } from '../../../src/features/devices/fleet-operations.ts';
import { address } from '../../data/addresses.ts';
import { useApi } from '../../data/api.ts';
import { Card, NextStep, Notice, Show } from '../../ui/basics.tsx';
import { useWork } from '../../ui/forms.tsx';
import { findLogin, hasJsonTopic, hostOf, type Listener, type Sender, toConnectLine } from './connect-line.ts';
import { freshPasswords } from './entry-dialogs.tsx';
import { sampleReport } from './model-values.ts';
import { Labelled } from './parts.tsx';

interface ConnectProps {
  readonly info: DeviceInfo;
  readonly product: ProductModel | undefined;
  readonly session: SessionInfo;
}

/**
 * The Connect card on a device's page, which helps a user to get a new device online. It shows a shell command that
 * sends a sample report as this device to a listener, which is an address at which a node accepts MQTT devices.
 */
export function Connect(props: ConnectProps): VNode {
  return (
    <Card title="Connect" note="Run this line in a terminal. It sends one sample report as this device.">
      <Show of={useApi(address('devices/listeners'), 30_000)}>
        {(fleet) => <ConnectCommand {...props} fleet={fleet} />}
      </Show>
    </Card>
  );
}

/**
 * Lets the user choose a listener, and shows the command for it. Listeners at which the device can already log in come
 * first, and among them those of the page's node.
 */
function ConnectCommand({
  info,
  product,
  session,
  fleet: clusterListeners,
}: ConnectProps & { fleet: FleetListeners }): VNode {
  const [selectedName, setSelectedName] = useState('');
  const [nowMs] = useState(Date.now);
  const { device, secretNames = [] } = info;
  const sender: Sender = {
    device,
    userPrefix: clusterListeners.userPrefix,
    hasPassword: secretNames.includes('password'),
    hasToken: secretNames.includes('accessToken'),
    // Known only if the user has just set it on this page.
    password: freshPasswords.get(device),
    report: sampleReport(product, nowMs),
  };
  const hostFor = (listener: Listener): string => hostOf(listener, { node: session.node, host: location.hostname });
  const nameOf = (listener: Listener): string =>
    `${listener.scheme}://${hostFor(listener)}:${listener.port} at ${listener.node}`;
  // Lower is better. The keys are the ways to log in: anonymously, with the device's password, with its token, or
  // otherwise.
  const ranks = { none: 0, device: sender.hasPassword ? 0 : 2, token: sender.hasToken ? 0 : 2, other: 4 };
  const rank = (listener: Listener): number =>
    ranks[findLogin(listener, sender) ?? 'other'] + Number(listener.node !== session.node);
  const usable = clusterListeners.listeners
    .filter((one) => one.protocols.includes('json') && findLogin(one, sender) !== undefined)
    .toSorted((one, other) => rank(one) - rank(other));
  const listener = usable.find((one) => nameOf(one) === selectedName) ?? usable[0];
  if (listener === undefined) return <NextStep text={explainNoListener(clusterListeners)} />;
  if (!hasJsonTopic(device)) {
    return (
      <NextStep text="No MQTT topic can name this device: its product and its id each need 1 to 64 characters without /, + and #." />
    );
  }
  return (
    <div class="stack">
      {usable.length > 1 && (
        <Labelled label="Listener">
          {(controlProps) => (
            <select
              {...controlProps}
              value={nameOf(listener)}
              onInput={({ currentTarget }) => setSelectedName(currentTarget.value)}
            >
              {usable.map((one) => (
                <option key={nameOf(one)}>{nameOf(one)}</option>
              ))}
            </select>
          )}
        </Labelled>
      )}
      <CopyableLine text={toConnectLine(listener, hostFor(listener), sender)} />
      <Notice
        tone={info.disabled === true ? 'warn' : 'info'}
        text={info.disabled === true ? 'The device is disabled, so it is refused.' : listSetupHints(listener, sender)}
      />
    </div>
  );
}

/**
 * Explains why there is no listener that the device can use. `userPrefix` is empty unless the user belongs to a tenant,
 * a customer who shares the cluster and cannot configure its nodes.
 */
function explainNoListener({
  listeners,
  missing: nodesWithoutResponse,
  userPrefix: tenantUserPrefix,
}: FleetListeners): string {
  if (nodesWithoutResponse.length > 0) {
    return `No address is known, because these nodes do not respond: ${nodesWithoutResponse.join(', ')}.`;
  }
  if (tenantUserPrefix !== '') return 'No MQTT listener lets your devices log in. Ask the operator of the cluster.';
  if (listeners.length === 0) return 'No node accepts devices by MQTT. Start one with --mqtt HOST:PORT.';
  const protocols = [...new Set(listeners.flatMap((one) => one.protocols))].join(', ');
  return `The MQTT listeners speak only ${protocols}, which has its own topics.`;
}

/** Returns hints on what the user must fill in or set up before the command works. */
function listSetupHints(listener: Listener, sender: Sender): string {
  const login = findLogin(listener, sender);
  const hints = [
    login === 'device' && explainPassword(sender),
    login === 'token' &&
      (sender.hasToken
        ? 'Put the accessToken of the device in place of TOKEN.'
        : 'The device has no accessToken yet. Set a secret with that name first.'),
    login === 'other' && !listener.needsCertificate && 'Put a login of this listener in place of USER and PASSWORD.',
    listener.scheme === 'mqtts' && 'CA.pem is the authority that has signed the certificate of the listener.',
    listener.needsCertificate && 'CERT.pem and KEY.pem are the certificate and the key of the device.',
    /^(?:127\.|::1$|localhost$)/.test(listener.host) &&
      `This listener accepts only clients on the machine of ${listener.node}.`,
  ];
  return hints.filter(Boolean).join(' ');
}

function explainPassword({ password, hasPassword, hasToken }: Sender): string {
  if (password !== undefined) return 'The line has the new password. It is not shown again after you leave this page.';
  if (hasPassword) return 'Put the password of the device in place of PASSWORD.';
  return hasToken
    ? 'This listener takes no accessToken for these topics. Give it the login device-tokens, or set a password.'
    : 'The device has no password yet. Set a secret first.';
}

function CopyableLine({ text }: { text: string }): VNode {
  const code = useRef<HTMLElement>(null);
  const [copied, setCopied] = useState('');
  const { error, start } = useWork();
  const copy = async (): Promise<void> => {
    if (code.current !== null) getSelection()?.selectAllChildren(code.current);
    if (!isSecureContext) {
      throw new Error('The browser copies only from a page with HTTPS. The line is selected: press Ctrl+C.');
    }
    await navigator.clipboard.writeText(text);
    setCopied(text);
  };
  return (
    <>
      <div class="device-line">
        <code ref={code}>{text}</code>
        <button type="button" onClick={() => start(copy)}>
          {copied === text ? 'Copied' : 'Copy'}
        </button>
      </div>
      <Notice tone="warn" text={error} />
    </>
  );
}
