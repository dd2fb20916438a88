/** The frame types (RFC 9113, 6). */
export const FrameType = {
  DATA: 0,
  HEADERS: 1,
  PRIORITY: 2,
  RST_STREAM: 3,
  SETTINGS: 4,
  PUSH_PROMISE: 5,
  PING: 6,
  GOAWAY: 7,
  WINDOW_UPDATE: 8,
  CONTINUATION: 9,
} as const;

/** The meaning of a flag depends on the type of the frame. */
export const Flag = {
  END_STREAM: 0x1,
  ACK: 0x1,
  END_HEADERS: 0x4,
  PADDED: 0x8,
  PRIORITY: 0x20,
} as const;

/** Error codes of RFC 9113, 7. */
export const ErrorCode = {
  NO_ERROR: 0,
  PROTOCOL_ERROR: 1,
  INTERNAL_ERROR: 2,
  FLOW_CONTROL_ERROR: 3,
  STREAM_CLOSED: 5,
  FRAME_SIZE_ERROR: 6,
  REFUSED_STREAM: 7,
  CANCEL: 8,
  COMPRESSION_ERROR: 9,
  ENHANCE_YOUR_CALM: 11,
} as const;

export type ErrorCode = (typeof ErrorCode)[keyof typeof ErrorCode];

/** Settings of RFC 9113, 6.5.2. */
export const Setting = {
  HEADER_TABLE_SIZE: 1,
  ENABLE_PUSH: 2,
  MAX_CONCURRENT_STREAMS: 3,
  INITIAL_WINDOW_SIZE: 4,
  MAX_FRAME_SIZE: 5,
  MAX_HEADER_LIST_SIZE: 6,
} as const;

export const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', 'latin1');
export const FRAME_HEADER_BYTES = 9;
const SETTING_BYTES = 6;
export const PING_BYTES = 8;
export const PRIORITY_BYTES = 5;
/**
 * The maximum payload size of a frame, for both sending and receiving. It is the default value of
 * SETTINGS_MAX_FRAME_SIZE.
 */
export const MAX_FRAME_BYTES = 16_384;
/** The largest permitted SETTINGS_MAX_FRAME_SIZE (RFC 9113, 6.5.2). */
const LARGEST_FRAME_BYTES = 2 ** 24 - 1;
/** A flow control window starts at DEFAULT_WINDOW bytes, and must not exceed MAX_WINDOW. */
export const DEFAULT_WINDOW = 65_535;
export const MAX_WINDOW = 2 ** 31 - 1;
/** The highest stream id (RFC 9113, 5.1.1). */
export const MAX_STREAM_ID = 2 ** 31 - 1;
/**
 * A receiver extends the connection window each time it has received this many bytes. On a slow
 * link, these updates show the sender that its data is arriving.
 */
export const WINDOW_UPDATE_BYTES = 64 * 1024;

/** A connection error: the connection ends with a GOAWAY (RFC 9113, 5.4.1). */
export class ConnectionError extends Error {
  constructor(
    readonly errorCode: ErrorCode,
    message: string,
  ) {
    super(message);
  }
}

/**
 * An error that ends one stream with an RST_STREAM frame. The other streams of the connection
 * continue (RFC 9113, 5.4.2).
 */
export class StreamError extends Error {
  constructor(
    readonly streamId: number,
    readonly errorCode: ErrorCode,
    message: string,
  ) {
    super(message);
  }
}

/**
 * Calls `onSetting` for each setting of a frame, in order.
 *
 * @throws ConnectionError if a value is invalid (RFC 9113, 6.5.2)
 */
export function readSettings(
  payload: Buffer,
  onSetting: (setting: number, value: number) => void,
): void {
  if (payload.length % SETTING_BYTES !== 0) {
    throw new ConnectionError(ErrorCode.FRAME_SIZE_ERROR, 'SETTINGS has an incomplete setting');
  }
  for (let at = 0; at < payload.length; at += SETTING_BYTES) {
    const setting = payload.readUInt16BE(at);
    const value = payload.readUInt32BE(at + 2);
    assertAllowed(setting, value);
    onSetting(setting, value);
  }
}

/** Encodes the payload of a SETTINGS frame. */
export function settingsPayload(
  settings: readonly (readonly [setting: number, value: number])[],
): Buffer {
  const payload = Buffer.alloc(settings.length * SETTING_BYTES);
  settings.forEach(([setting, value], position) => {
    payload.writeUInt16BE(setting, position * SETTING_BYTES);
    payload.writeUInt32BE(value, position * SETTING_BYTES + 2);
  });
  return payload;
}

function assertAllowed(setting: number, value: number): void {
  if (setting === Setting.ENABLE_PUSH && value > 1) {
    throw new ConnectionError(ErrorCode.PROTOCOL_ERROR, `invalid ENABLE_PUSH ${value}`);
  }
  if (setting === Setting.INITIAL_WINDOW_SIZE && value > MAX_WINDOW) {
    throw new ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, `invalid INITIAL_WINDOW_SIZE ${value}`);
  }
  if (
    setting === Setting.MAX_FRAME_SIZE &&
    (value < MAX_FRAME_BYTES || value > LARGEST_FRAME_BYTES)
  ) {
    throw new ConnectionError(ErrorCode.PROTOCOL_ERROR, `invalid MAX_FRAME_SIZE ${value}`);
  }
}
