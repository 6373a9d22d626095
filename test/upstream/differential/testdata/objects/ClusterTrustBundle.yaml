metadata: {name: "example.com:signer:$NAMESPACE", labels: {app: web}}
spec:
  signerName: example.com/signer
  trustBundle: |
    -----BEGIN CERTIFICATE-----
    MIIBOjCB7aADAgECAhQhKRPRyjSV0LsZ7yJQ0txSv4GM+DAFBgMrZXAwEjEQMA4G
    A1UEAwwHZXhhbXBsZTAgFw0yNjEyMjUwMDEwMDBaGA8yMTI2MTIwMTAwMTAwMFow
    EjEQMA4GA1UEAwwHZXhhbXBsZTAqMAUGAytlcAMhAGV70mLV28YdxBOC5n6P+C2i
    F+9RpAs1f+ac/WTuiz6oo1MwUTAdBgNVHQ4EFgQUgnJBmDiP6B9zYNlU4lBTtkfc
    YocwHwYDVR0jBBgwFoAUgnJBmDiP6B9zYNlU4lBTtkfcYocwDwYDVR0TAQH/BAUw
    AwEB/zAFBgMrZXADQQBsF3SQWwWutsuK1gsfoP+DTRBVD3SthDBwpKd0/kQibCvG
    lRtHag09kueG1n2HixR3qspOhFXKgLofb60nfHoH
    -----END CERTIFICATE-----
