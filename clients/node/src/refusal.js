// What a request gets whose handler doesn't run.

exports.REFUSAL = "Too many requests\n";
exports.TEXT = "text/plain; charset=utf-8";
/** Only for access logs, in which nginx has made it known. */
exports.CLIENT_HAS_LEFT = 499;
