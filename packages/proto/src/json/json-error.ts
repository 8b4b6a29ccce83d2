/**
 * Thrown when a gateway request is not valid JSON or does not match its message type. The error
 * message is sent to the client.
 */
export class JsonError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'JsonError';
  }
}
