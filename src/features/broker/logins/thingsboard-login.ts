import { textToBytes } from '../../../core/text.js';
import { guessesOf } from '../../../host/node-guesses.js';
import { devicesOf } from '../../devices/api/directory.js';
import { type BrokerAuthenticate, type BrokerLoginAnswer, nextLogin } from '../access.js';
import type { LoginDeps } from './login-deps.js';

/** The MQTT login of ThingsBoard's devices: the user name is the secret `accessToken` of a device, and there is no password. */
export function createThingsBoardLogin({ node, protocol }: LoginDeps): BrokerAuthenticate {
  // All devices have the same topics, so they may read only those on which the broker passes nothing from client to client.
  const mayRead = (topic: string): boolean => protocol?.isPrivateTopic?.(topic) === true;
  const rights = { mayPublish: isOwn, maySubscribe: isOwn, mayRead };
  return (attempt) => {
    const { user = '', password, remote, clientId, certificate } = attempt;
    if (user === '' || (password?.length ?? 0) > 0) return nextLogin;
    const secret = textToBytes(user);
    const check = async (): Promise<BrokerLoginAnswer> => {
      const admission = await devicesOf(node).authenticate({
        ...attempt,
        user: undefined,
        password: secret,
        isToken: true,
      });
      if (admission.kind === 'admitted') return { ...admission, ...rights };
      return admission.reason === 'bad-credentials' ? nextLogin : admission;
    };
    // With a certificate, the name may be meant for the next login. So it has a count of its own, and is never held back.
    const names = certificate?.authorized === true ? certificate.names : undefined;
    const account = names === undefined ? '' : `certificate ${names[0] ?? ''}`;
    // The broker limits wrong passwords, but cannot know that this user name is one.
    return guessesOf(node).guard({ way: 'mqtt', remote, account, client: clientId, secret }, check, {
      isRight: ({ kind }) =>
        kind === 'admitted' || (kind === 'next' && names?.includes(user) !== true ? false : undefined),
      held: () => (names === undefined ? { kind: 'refused', reason: 'unavailable' } : nextLogin),
    });
  };
}

const isOwn = (topic: string): boolean => /^(?:v1\/(?:devices\/me|gateway)\/|v2\/(?:[tar]|fw)(?:\/|$))/.test(topic);
