import { readLoginName } from '../../../base/tenant-names.ts';
import { textToBytes } from '../../../base/text.ts';
import { majorityMs } from '../../../base/time/cautious-time.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { guessesOf } from '../../../host/node-guesses.ts';
import { deviceRevocationsOf, devicesOf, loadDevices } from '../../devices/api/directory.ts';
import { enrolMs, provisionUser } from '../../devices/api/login-pass.ts';
import { hasProvisioning } from '../../devices/api/provisioning.ts';
import { badCredentials, nextLogin } from '../access.ts';
import type { Login, LoginResult, Verdict } from '../access/admitted.ts';
import { DevicePermissions } from './device-permissions.ts';
import { admitEnrolling } from './enrolling-client.ts';
import type { LoginDeps } from './login-deps.ts';
import { admitTenantDevice, type TenantDeviceDeps } from './tenant-device-login.ts';

/** The logins whose user name is a token. */
export const tokenKinds: readonly string[] = ['thingsboard', 'device-tokens'];

const provisionTopics = { request: '/provision/request', response: '/provision/response' };

/**
 * Creates the broker's login methods `thingsboard` and `device-tokens`, in which a device sends its access token as the
 * user name, without a password. `thingsboard` grants the topics of the ThingsBoard platform, and `device-tokens` the
 * device's own topics. Both accept the same tokens, so each grants the permissions of all `kinds` that the listener
 * has.
 *
 * A ThingsBoard device without a token uses the user name `provision`, or that client id and no user name. It may then
 * only request a token.
 */
export function createTokenLogin({ node, protocol }: LoginDeps, kinds: readonly string[]): Login {
  const [isThingsBoard, givesOwnTopics] = [kinds.includes('thingsboard'), kinds.includes('device-tokens')];
  // All ThingsBoard devices use the same topics. A device may therefore read only private topics, on which the broker
  // forwards nothing between clients, or it would see the messages of other devices.
  const isPrivate = (topic: string): boolean => isThingsBoard && protocol?.isPrivateTopic?.(topic) === true;
  const thingsBoardPermissions = {
    mayPublish: isThingsBoardTopic,
    maySubscribe: isThingsBoardTopic,
    mayRead: isPrivate,
  };
  const permissions = new DevicePermissions({ node, protocol });
  const byToken = permissions.withClientIds(
    checkTokens(node, {
      isDevice: (user) => permissions.isDevice(user) && (givesOwnTopics || permissions.hasProtocols(user)),
      permissionsOf: (device, pass) =>
        givesOwnTopics
          ? permissions.permissionsOf(
              device,
              pass,
              isThingsBoard && permissions.hasProtocols(device) ? thingsBoardPermissions : undefined,
            )
          : thingsBoardPermissions,
    }),
  );
  return (attempt) => {
    const { user = '', clientId, password } = attempt;
    const requestsToken = (user === '' ? clientId : user) === provisionUser && (password?.length ?? 0) === 0;
    // Provisioning needs a private response topic, because otherwise other clients could read the new token.
    if (!requestsToken || !isPrivate(provisionTopics.response) || !hasProvisioning(node)) return byToken(attempt);
    return admitEnrolling({ name: provisionUser }, provisionTopics, {
      untilMs: majorityMs(node.parts.clock) + enrolMs,
    });
  };
}

/** A login in which the user name is the device's secret `accessToken`, and there is no password. */
function checkTokens(node: HostNode, permissions: TenantDeviceDeps['permissions']): Login {
  return (attempt) => {
    const { user = '', password, remote, clientId, certificate } = attempt;
    if (user === '' || (password?.length ?? 0) > 0) return nextLogin;
    const secret = textToBytes(user);
    const check = async (): Promise<LoginResult> => {
      const admission = await devicesOf(node).authenticate({
        ...attempt,
        user: undefined,
        password: secret,
        isToken: true,
      });
      if (admission.kind === 'admitted') {
        return { ...admission, ...permissions.permissionsOf(admission.user ?? '', admission.pass) };
      }
      // The form `TOKEN@tenant` is tried second, because an ordinary token may also contain `@`, and must not be
      // mistaken for a tenant's.
      const verdict = isBadCredentials(admission) ? await checkTenantToken(node, user, permissions) : admission;
      return isBadCredentials(verdict) ? nextLogin : verdict;
    };
    // A client with a valid certificate may send an ordinary user name, which is meant for a later login method and
    // looks like a wrong token here. So its failures are counted under its certificate's name, and above the limit it
    // goes on to the next method instead of being refused.
    const certificateNames = certificate?.authorized === true ? certificate.names : undefined;
    const failureCountKey = certificateNames === undefined ? '' : `certificate ${certificateNames[0] ?? ''}`;
    // The broker limits wrong passwords, but does not know that this user name is a secret, so the limit is applied
    // here.
    return guessesOf(node).guard({ way: 'mqtt', remote, account: failureCountKey, client: clientId, secret }, check, {
      // Returns true for a correct token, false for a wrong guess, and `undefined` if the result says nothing about the
      // token. A user name from the client's own certificate is not a guess.
      isSecretCorrect: ({ kind }) =>
        kind === 'admitted' || (kind === 'next' && certificateNames?.includes(user) !== true ? false : undefined),
      // The result while there are too many wrong guesses.
      held: () => (certificateNames === undefined ? { kind: 'refused', reason: 'unavailable' } : nextLogin),
    });
  };
}

/** Checks the token of a tenant's device, which appends the tenant like an account does: `TOKEN@acme`. */
async function checkTenantToken(
  node: HostNode,
  user: string,
  permissions: TenantDeviceDeps['permissions'],
): Promise<Verdict> {
  const { tenant, account: token } = readLoginName(user);
  if (tenant === undefined) return badCredentials;
  const deps = { access: node.parts.access, revocations: deviceRevocationsOf(node), permissions };
  return admitTenantDevice(deps, tenant, async () => (await loadDevices(node)).admitByToken(token, tenant));
}

const isBadCredentials = (verdict: Verdict): boolean =>
  verdict.kind === 'refused' && verdict.reason === 'bad-credentials';

const isThingsBoardTopic = (topic: string): boolean =>
  /^(?:v1\/(?:devices\/me|gateway)\/|v2\/(?:[tar]|fw)(?:\/|$))/.test(topic);
