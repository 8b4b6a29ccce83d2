/** Tests the conversion of errors to gRPC statuses. */
import { Status } from '@quorate/proto';
import { expect, test } from 'vitest';
import { statusCodeOf } from './error-status.ts';

test('takes the status from the errors of an older version, but not from other errors', () => {
  const errors = ['KvError', 'StatusError', 'HttpError'].map((name) =>
    Object.assign(new Error(), { name, status: Status.OUT_OF_RANGE }),
  );
  expect(errors.map(statusCodeOf)).toEqual([Status.OUT_OF_RANGE, Status.OUT_OF_RANGE, Status.UNKNOWN]);
});
