// The page Keys, in Chromium. The cases share what stage.ts starts.
import './cases/keys.js';
import './cases/keyboard.js';
import './cases/bytes.js';
import './cases/history.js';
import './cases/stored-and-shown.js';
