/** Healing would hide a durability bug, so a replica may report bad data only after a fault caused it. */

/** Whether a log message says that a replica of a fleet has stopped trusting its data. */
export function isQuarantineWarning(message: string): boolean {
  return message.startsWith('the data of this replica must not serve');
}
