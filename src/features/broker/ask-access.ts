import { readField } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import type { ConnectAttempt } from '../devices/api/device.js';
import {
  type BrokerAdmission,
  type BrokerAuthExchange,
  type BrokerAuthStep,
  type BrokerGrant,
  nextLogin,
} from './access.js';
import type { Admitted, Login, LoginAnswer } from './access/admitted.js';
import { Principal } from '../../cluster/access/principal.js';

/**
 * Calls a login, which may be application code, and validates its result. An exception or an invalid result becomes a
 * refusal.
 */
export async function askAccess(
  authenticate: Login,
  attempt: ConnectAttempt,
  logger: Pick<Logger, 'error'>,
): Promise<LoginAnswer> {
  const answer = await ask(() => authenticate(attempt), attempt, logger);
  if (readField(answer, 'kind') === 'next') return nextLogin;
  // Only a built-in login can create a `Principal`, so this result is trusted.
  if (isAdmitted(answer)) return answer;
  return isAdmission(answer) ? guard(answer, attempt, logger) : refuse(answer, attempt, logger);
}

function isAdmitted(answer: unknown): answer is Admitted {
  return readField(answer, 'principal') instanceof Principal && readField(answer, 'kind') === 'admitted';
}

/** Runs the next step of an enhanced authentication exchange, and validates the result like `askAccess`. */
export async function askExchange(
  exchange: BrokerAuthExchange,
  data: Uint8Array | undefined,
  attempt: ConnectAttempt,
  logger: Pick<Logger, 'error'>,
): Promise<BrokerAuthStep> {
  const answer = await ask(() => exchange(data), attempt, logger);
  if (isContinuation(answer)) return answer;
  if (!isAdmission(answer)) return refuse(answer, attempt, logger);
  const last: unknown = Reflect.get(answer, 'data');
  return { ...guard(answer, attempt, logger), ...(last instanceof Uint8Array ? { data: last } : {}) };
}

/** Returns the result of a hook. If the hook throws, logs the error and returns `failed`. */
async function ask(
  hook: () => unknown,
  { clientId, remote }: ConnectAttempt,
  logger: Pick<Logger, 'error'>,
): Promise<unknown> {
  try {
    return await hook();
  } catch (error) {
    logger.error('a login failed, so the MQTT client is not admitted', { clientId, remote, error });
    return failed;
  }
}

const failed = Symbol('failed');

function refuse(answer: unknown, { clientId, remote }: ConnectAttempt, logger: Pick<Logger, 'error'>): BrokerAdmission {
  if (answer !== failed) {
    logger.error('the authenticate hook returned neither an admission nor a refusal', { clientId, remote });
  }
  return { kind: 'refused', reason: 'unavailable' };
}

/** Wraps the permission functions of an admission, so that an exception denies access and does not end the process. */
function guard(
  admission: BrokerAdmission,
  { clientId, remote }: ConnectAttempt,
  logger: Pick<Logger, 'error'>,
): BrokerAdmission {
  if (admission.kind === 'refused') return admission;
  const protect = (name: (typeof rights)[number]): ((subject: unknown, group?: unknown) => boolean) | undefined => {
    const decide = admission[name];
    if (decide === undefined) return undefined;
    return (subject, group) => {
      try {
        const answer: unknown = Reflect.apply(decide, admission, [subject, group]);
        if (typeof answer === 'boolean') return answer;
        // A promise is truthy, and would allow every topic.
        logger.error('a function of an admission must return true or false at once', { name, clientId, remote });
      } catch (error) {
        logger.error('a function of an admission failed', { name, clientId, remote, error });
      }
      return false;
    };
  };
  // A field that the hook omitted must stay absent, so that its default applies.
  const guarded: { -readonly [Name in keyof BrokerGrant]: BrokerGrant[Name] } & { kind: 'admitted' } = {
    kind: 'admitted',
  };
  const { user, pass } = admission;
  if (pass !== undefined) guarded.pass = pass;
  if (user !== undefined) guarded.user = user;
  for (const name of numbers) {
    const amount = admission[name];
    if (amount !== undefined) guarded[name] = amount;
  }
  for (const name of rights) {
    const safe = protect(name);
    if (safe !== undefined) guarded[name] = safe;
  }
  return guarded;
}

/** Validates the result of a hook. JavaScript code can return anything, such as `undefined` for an unknown user. */
function isAdmission(answer: unknown): answer is BrokerAdmission {
  if (typeof answer !== 'object' || answer === null || !('kind' in answer)) return false;
  if (answer.kind === 'refused') return 'reason' in answer && refusals.has(answer.reason);
  const user = readField(answer, 'user');
  if (user !== undefined && typeof user !== 'string') return false;
  if (!numbers.every((name) => isOptionalAmount(readField(answer, name)))) return false;
  return answer.kind === 'admitted' && rights.every((name) => isOptionalFunction(Reflect.get(answer, name)));
}

function isContinuation(answer: unknown): answer is BrokerAuthStep & { readonly kind: 'continue' } {
  if (typeof answer !== 'object' || answer === null || !('kind' in answer) || !('data' in answer)) return false;
  return answer.kind === 'continue' && answer.data instanceof Uint8Array;
}

const rights = ['mayPublish', 'maySubscribe', 'mayRead', 'allows'] as const;
const numbers = ['untilMs', 'packetsPerSecondMax', 'bytesPerSecondMax'] as const;
const refusals: ReadonlySet<unknown> = new Set(['bad-credentials', 'not-authorized', 'unavailable', 'banned']);

function isOptionalFunction(value: unknown): boolean {
  return value === undefined || typeof value === 'function';
}

function isOptionalAmount(value: unknown): boolean {
  return value === undefined || (typeof value === 'number' && value >= 0);
}
