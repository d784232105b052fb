/** Describes a part of a job whose read has failed. Its code tells it from a part that is gone. */
import type { LogError, MissingJobPart } from '../../../protocol/index.ts';

/** The error's message is left out, because it may name a topic that the caller may not know. */
export function unreadablePart(part: MissingJobPart['part'], { code }: LogError): MissingJobPart {
  return { part, reason: `cannot be read now (${code})`, errorCode: code };
}
