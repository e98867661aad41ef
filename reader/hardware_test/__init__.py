"""`tapmesh reader hardware-test`: real taps on sample wristbands, in a throwaway event."""
