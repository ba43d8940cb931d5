# shellcheck shell=bash
# Sets the variables that a login or a container provides. Otherwise a bare CI machine would miss the failures that they cause.

USER=${USER:-$(id -un 2>/dev/null || true)}
export USER LOGNAME=${LOGNAME:-$USER} HOSTNAME=${HOSTNAME:-$(uname -n)} LANG=${LANG:-C.UTF-8}
# Where TERM is missing, bash sets it to dumb and does not export it.
printenv TERM >/dev/null || export TERM=xterm
