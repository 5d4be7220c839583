  # Each member is a server profile on a free server. The plugin reads ONEVIEWSDK_IP, ONEVIEWSDK_USERNAME and ONEVIEWSDK_PASSWORD.
  Instance:
    Plugin: oneview
    Properties:
      TemplateName: IMAGE # a server profile template
