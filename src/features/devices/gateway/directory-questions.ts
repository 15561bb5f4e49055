import { errorText } from '../../../core/errors.js';
import type { DeviceClient, DeviceRef, DirectoryAnswer, DirectoryQuestion, Sessions } from '../api/device.js';

/** Answers a protocol from the directory. Rejects if records are out of reach. */
export type AskDirectory = (question: DirectoryQuestion) => Promise<DirectoryAnswer>;

/** The client that asks. */
export interface Asker {
  readonly client: DeviceClient;
  readonly sessions: Sessions;
  readonly allows: (device: DeviceRef) => boolean;
}

/** A question that got no answer, and what the client is told. */
export interface Unanswered {
  readonly outcome: 'not-authorized' | 'retry';
  readonly why: string;
}

/** Asks for a client. It learns only about a device that it may speak for, or that it carries as a child. */
export async function askFor(
  { client, sessions, allows }: Asker,
  ask: AskDirectory | undefined,
  question: DirectoryQuestion,
): Promise<DirectoryAnswer | Unanswered> {
  const { device } = question;
  const name = `${device.product}/${device.id}`;
  if (!allows(device) && sessions.find(device)?.client !== client) return { outcome: 'not-authorized', why: name };
  try {
    return (await ask?.(question)) ?? {};
  } catch (error) {
    return { outcome: 'retry', why: `the directory cannot answer for ${name}: ${errorText(error)}` };
  }
}
