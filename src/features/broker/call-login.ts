/**
 * Protects the MQTT broker from faulty authentication code. A _login_ is a function that checks a CONNECT: a built-in
 * method, or a _hook_ that the application supplies. It returns `next` to pass the client on to the next login, or an
 * _admission_, which admits or refuses the client and may include functions that decide its permissions. `ClientGate`
 * runs every login through this file.
 */
import { errorText, readField } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import type { ConnectAttempt } from '../devices/api/device.ts';
import {
  type BrokerAdmission,
  type BrokerAuthExchange,
  type BrokerAuthStep,
  type BrokerGrant,
  nextLogin,
} from './access.ts';
import type { Admitted, Login, LoginResult } from './access/admitted.ts';
import { Principal } from '../../cluster/access/principal.ts';

/** The refusal of a client whose login has thrown, or has returned an invalid result. */
export class LoginFailure {
  readonly kind = 'refused';
  readonly reason = 'unavailable';
  readonly error: string;

  constructor(error: string) {
    this.error = error;
  }
}

/**
 * Calls a login, which may be application code, and validates its result. An exception or an invalid result becomes a
 * `LoginFailure`.
 */
export async function callLogin(
  authenticate: Login,
  attempt: ConnectAttempt,
  logger: Pick<Logger, 'error'>,
): Promise<LoginResult> {
  const result = await callHook(() => authenticate(attempt), attempt, logger);
  if (result instanceof LoginFailure) return result;
  if (readField(result, 'kind') === 'next') return nextLogin;
  // Only a built-in login can create a `Principal`, so this result is trusted.
  if (isAdmitted(result)) return result;
  return isAdmission(result) ? guardPermissions(result, attempt, logger) : refuse(attempt, logger);
}

function isAdmitted(result: unknown): result is Admitted {
  return readField(result, 'principal') instanceof Principal && readField(result, 'kind') === 'admitted';
}

/** Runs the next step of an enhanced authentication exchange, and validates the result like `callLogin`. */
export async function callExchange(
  exchange: BrokerAuthExchange,
  data: Uint8Array | undefined,
  attempt: ConnectAttempt,
  logger: Pick<Logger, 'error'>,
): Promise<BrokerAuthStep> {
  const result = await callHook(() => exchange(data), attempt, logger);
  if (isContinuation(result) || result instanceof LoginFailure) return result;
  if (!isAdmission(result)) return refuse(attempt, logger);
  const finalData: unknown = Reflect.get(result, 'data');
  return {
    ...guardPermissions(result, attempt, logger),
    ...(finalData instanceof Uint8Array ? { data: finalData } : {}),
  };
}

/** Returns the result of a hook. If the hook throws, logs the error and returns a `LoginFailure`. */
async function callHook(
  hook: () => unknown,
  { clientId, remote }: ConnectAttempt,
  logger: Pick<Logger, 'error'>,
): Promise<unknown> {
  try {
    return await hook();
  } catch (error) {
    logger.error('a login failed, so the MQTT client is not admitted', { clientId, remote, error });
    return new LoginFailure(errorText(error));
  }
}

function refuse({ clientId, remote }: ConnectAttempt, logger: Pick<Logger, 'error'>): BrokerAdmission {
  const error = 'the authenticate hook returned neither an admission nor a refusal';
  logger.error(error, { clientId, remote });
  return new LoginFailure(error);
}

/** Wraps the permission functions of an admission, so that an exception denies access and does not end the process. */
function guardPermissions(
  admission: BrokerAdmission,
  { clientId, remote }: ConnectAttempt,
  logger: Pick<Logger, 'error'>,
): BrokerAdmission {
  if (admission.kind === 'refused') return admission;
  const protect = (
    name: (typeof permissionFields)[number],
  ): ((subject: unknown, group?: unknown) => boolean) | undefined => {
    const decide = admission[name];
    if (decide === undefined) return undefined;
    return (subject, group) => {
      try {
        const result: unknown = Reflect.apply(decide, admission, [subject, group]);
        if (typeof result === 'boolean') return result;
        // A promise is truthy, and would allow every topic.
        logger.error('a function of an admission must return true or false synchronously', { name, clientId, remote });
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
  for (const name of numberFields) {
    const amount = admission[name];
    if (amount !== undefined) guarded[name] = amount;
  }
  for (const name of permissionFields) {
    const safe = protect(name);
    if (safe !== undefined) guarded[name] = safe;
  }
  return guarded;
}

/** Validates the result of a hook. JavaScript code can return anything, such as `undefined` for an unknown user. */
function isAdmission(result: unknown): result is BrokerAdmission {
  if (typeof result !== 'object' || result === null || !('kind' in result)) return false;
  if (result.kind === 'refused') return 'reason' in result && refusals.has(result.reason);
  const user = readField(result, 'user');
  if (user !== undefined && typeof user !== 'string') return false;
  if (!numberFields.every((name) => isOptionalAmount(readField(result, name)))) return false;
  return result.kind === 'admitted' && permissionFields.every((name) => isOptionalFunction(Reflect.get(result, name)));
}

function isContinuation(result: unknown): result is BrokerAuthStep & { readonly kind: 'continue' } {
  if (typeof result !== 'object' || result === null || !('kind' in result) || !('data' in result)) return false;
  return result.kind === 'continue' && result.data instanceof Uint8Array;
}

const permissionFields = ['mayPublish', 'maySubscribe', 'mayRead', 'allows'] as const;
const numberFields = ['untilMs', 'packetsPerSecondMax', 'bytesPerSecondMax'] as const;
const refusals: ReadonlySet<unknown> = new Set(['bad-credentials', 'not-authorized', 'unavailable', 'banned']);

function isOptionalFunction(value: unknown): boolean {
  return value === undefined || typeof value === 'function';
}

function isOptionalAmount(value: unknown): boolean {
  return value === undefined || (typeof value === 'number' && value >= 0);
}
