import { ClusterError } from '../../src/base/errors.ts';

/** Resolves with the result of a request, or with the code and message of its error. */
export async function outcomeOf(request: Promise<unknown>): Promise<unknown> {
  try {
    return await request;
  } catch (error) {
    if (!(error instanceof ClusterError)) throw error;
    return { error: error.code, message: error.message };
  }
}
