@rem Stands in for the exec of a POSIX shell in `npm start`, which needs it so that a signal to npm reaches the member.
@%*
