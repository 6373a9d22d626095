package main

func failBackgroundReads() {} // Windows has no job control.
