- jti: lost
- sub: thief
  tenant: beta
