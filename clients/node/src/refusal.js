// The responses to requests whose handler doesn't run.

exports.REFUSAL = "Too many requests\n";
exports.TEXT = "text/plain; charset=utf-8";
/** The status that nginx logs if a client has hung up. Only the access log ever sees it. */
exports.CLIENT_HAS_LEFT = 499;
